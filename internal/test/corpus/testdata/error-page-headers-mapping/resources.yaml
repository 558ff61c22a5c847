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
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: own, namespace: default}
spec: {hostname: app.example.com, prefix: /own/, service: web, cors: {origins: ["https://ui.example.com"]}, error_response_overrides: [{on_status_code: 429, body: {text_format: later}}, {on_status_code: 405, body: {text_format: other}}]}
