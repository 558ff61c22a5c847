# A third team. Its refunds get no requests, so a change of that route waits in the canary until somebody promotes it.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: charges
  namespace: payments
  annotations: {argocd.argoproj.io/tracking-id: "payments:gateway.networking.k8s.io/HTTPRoute:payments/charges"}
spec:
  parentRefs: [{name: edge, namespace: platform}]
  hostnames: [pay.example.com]
  rules:
  - matches: [{path: {value: /charges}}]
    backendRefs: [{name: ledger, port: 18081, weight: 90}, {name: ledger-next, port: 18081, weight: 10}]
  - matches: [{path: {value: /charges}, headers: [{name: x-beta, value: "yes"}]}]
    backendRefs: [{name: ledger-next, port: 18081}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: refunds
  namespace: payments
  annotations: {argocd.argoproj.io/tracking-id: "payments:gateway.networking.k8s.io/HTTPRoute:payments/refunds"}
spec:
  parentRefs: [{name: edge, namespace: platform, sectionName: https}]
  hostnames: [pay.example.com]
  rules:
  - matches: [{path: {value: /refunds}}]
    backendRefs: [{name: ledger, port: 18081}]
    timeouts: {request: 5s}
---
apiVersion: v1
kind: Service
metadata: {name: ledger, namespace: payments}
spec: {clusterIP: 127.10.0.107, ports: [{name: http, port: 18081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: ledger, namespace: payments, labels: {kubernetes.io/service-name: ledger}}
addressType: IPv4
ports: [{name: http, port: 18081}]
endpoints: [{addresses: [127.10.0.107]}]
---
apiVersion: v1
kind: Service
metadata: {name: ledger-next, namespace: payments}
spec: {clusterIP: 127.10.0.108, ports: [{name: http, port: 18081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: ledger-next, namespace: payments, labels: {kubernetes.io/service-name: ledger-next}}
addressType: IPv4
ports: [{name: http, port: 18081}]
endpoints: [{addresses: [127.10.0.108]}]
