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
spec: {clusterIP: 127.10.0.1, ports: [{name: https, port: 443}]}
---
apiVersion: getambassador.io/v3alpha1
kind: TLSContext
metadata: {name: verify, namespace: default}
spec: {ca_secret: upstream-ca}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: web, namespace: default}
spec: {hostname: app.example.com, prefix: /, service: "https://web:443", tls: verify}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: other, namespace: default}
spec: {hostname: "*", prefix: /, service: "https://web:443"}
