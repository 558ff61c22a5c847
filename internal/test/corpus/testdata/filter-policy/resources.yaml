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
kind: FilterPolicy
metadata: {name: login, namespace: default}
spec: {rules: [{host: "*", path: /public/*, filters: null}, {host: "*.example.com", path: /admin/*, filters: [{name: login}]}]}
---
apiVersion: gateway.getambassador.io/v1alpha1
kind: WebApplicationFirewallPolicy
metadata: {name: waf, namespace: default}
spec: {rules: [{host: app.example.com, path: /upload, wafRef: {name: waf}}]}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: users, namespace: default}
spec: {hostname: app.example.com, prefix: /admin/users/, service: web}
