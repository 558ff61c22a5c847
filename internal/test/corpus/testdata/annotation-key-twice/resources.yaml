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
metadata:
  name: shop
  namespace: default
  annotations:
    getambassador.io/config: |
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: Mapping
      name: basket
      hostname: "*"
      prefix: /basket/
      service: shop
      apiVersion: getambassador.io/v3alpha1
      kind: Mapping
      name: orders
      hostname: "*"
      prefix: /orders/
      service: shop
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: Mapping
      name: stock
      hostname: "*"
      prefix: /stock/
      service: shop
spec: {ports: [{port: 80}]}
