# Objects of each API, for make release-data. The test adds Emissary's and a Secret.
apiVersion: chancery.dev/v1alpha1
kind: Fleet
metadata: {name: east, namespace: platform}
spec:
  rollout:
    rings: [{name: canary, share: 1}]
    soak: 200ms
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec:
  clusterIP: 192.0.2.10
  ports: [{name: http, port: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: blog}
spec:
  clusterIP: 192.0.2.11
  ports: [{name: http, port: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: chancery}
spec: {controller: chancery.dev/ingress-controller}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: blog, namespace: blog}
spec:
  ingressClassName: chancery
  rules:
  - host: blog.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: chancery}
spec: {controllerName: chancery.dev/gateway-controller}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: api, namespace: default}
spec:
  gatewayClassName: chancery
  listeners: [{name: http, port: 9080, protocol: HTTP}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: api, namespace: default}
spec:
  parentRefs: [{name: api}]
  hostnames: [api.example.com]
  rules:
  - backendRefs: [{name: web, port: 8080}]
