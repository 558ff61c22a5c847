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
metadata: {name: "r", namespace: default}
spec:
  hostname: "*"
  prefix: /r/
  service: alpha
  regex_headers: {":authority": "(alpha|beta)[.]example[.]com"}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "n", namespace: default}
spec:
  prefix: /n/
  service: alpha
  regex_headers: {":authority": ".*"}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "s", namespace: default}
spec:
  prefix: /s/
  service: alpha
  headers: {":authority": "*.example.com"}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "e", namespace: default}
spec:
  prefix: /e/
  service: alpha
  headers: {":authority": "api.example.com"}
