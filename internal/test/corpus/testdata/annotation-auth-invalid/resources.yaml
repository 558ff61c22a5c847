apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: http, namespace: default}
spec: {port: 8080, protocol: HTTP, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: any, namespace: default}
spec: {hostname: "*", requestPolicy: {insecure: {action: Route}}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {clusterIP: 127.10.0.1, ports: [{name: http, port: 80}]}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: web, namespace: default}
spec: {hostname: app.example.com, prefix: /, service: web}
---
apiVersion: v1
kind: Service
metadata:
  name: auth
  namespace: default
  annotations:
    getambassador.io/config: "{apiVersion: getambassador.io/v3alpha1, kind: AuthService, name: auth, auth_service: 7}"
spec: {ports: [{port: 80}]}
