# A fourth team.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: search
  namespace: search
  labels: {kustomize.toolkit.fluxcd.io/name: search, kustomize.toolkit.fluxcd.io/namespace: flux-system}
spec:
  parentRefs: [{name: edge, namespace: platform}]
  hostnames: [search.example.com]
  rules:
  - matches: [{path: {value: /query}}]
    backendRefs: [{name: index, port: 18081}]
---
apiVersion: v1
kind: Service
metadata: {name: index, namespace: search}
spec: {clusterIP: 127.10.0.109, ports: [{name: http, port: 18081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: index, namespace: search, labels: {kubernetes.io/service-name: index}}
addressType: IPv4
ports: [{name: http, port: 18081}]
endpoints: [{addresses: [127.10.0.109]}]
