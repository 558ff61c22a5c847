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
apiVersion: v1
kind: Service
metadata: {name: beta, namespace: default}
spec:
  selector: {app: beta}
  ports:
  - {name: p80, port: 80, targetPort: 8080}
---
apiVersion: v1
kind: Service
metadata: {name: gamma, namespace: default}
spec:
  selector: {app: gamma}
  ports:
  - {name: p80, port: 80, targetPort: 8080}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "p", namespace: default}
spec:
  hostname: "*"
  prefix: /foo/
  service: alpha
  method: GET
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "e", namespace: default}
spec:
  hostname: "*"
  prefix: /foo/
  service: beta
  headers: {x-a: b}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "r", namespace: default}
spec:
  hostname: "*"
  prefix: /foo/
  service: gamma
  query_parameters: {a: b}
