apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: listener-8080, namespace: default}
spec:
  port: 8080
  protocol: HTTPS
  securityModel: XFP
  hostBinding:
    namespace: {from: ALL}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: "any", namespace: default}
spec:
  hostname: "*"
  requestPolicy: {insecure: {action: Route}}
---
apiVersion: v1
kind: Service
metadata: {name: alpha, namespace: default}
spec:
  selector: {app: alpha}
  ports:
  - {name: p80, port: 80, targetPort: 8080}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "a", namespace: default}
spec:
  hostname: "*"
  prefix: /a/
  service: alpha
  headers: {x-forwarded-proto: https}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "b", namespace: default}
spec:
  hostname: api.example.com
  prefix: /b/
  service: alpha
  headers: {x-forwarded-proto: https}
