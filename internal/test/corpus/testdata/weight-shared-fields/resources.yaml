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
metadata: {name: stable, namespace: default}
spec: {ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: next, namespace: default}
spec: {ports: [{port: 80}]}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: stable, namespace: default}
spec: {hostname: "*", prefix: /cart/, service: stable, weight: 70}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: next, namespace: default}
spec:
  hostname: "*"
  prefix: /cart/
  service: next
  weight: 30
  add_request_headers: {x-flag: {value: "on"}}
  cors: {origins: ["https://shop.example.com"]}
