# Another team, in another cluster. The demo mistypes its hostname, and no request may fail.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: blog, namespace: blog}
spec:
  parentRefs: [{name: edge, namespace: platform}]
  hostnames: [blog.example.com]
  rules: [{backendRefs: [{name: blog, port: 18081}]}]
---
apiVersion: v1
kind: Service
metadata: {name: blog, namespace: blog}
spec: {clusterIP: 127.10.0.105, ports: [{name: http, port: 18081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: blog, namespace: blog, labels: {kubernetes.io/service-name: blog}}
addressType: IPv4
ports: [{name: http, port: 18081}]
endpoints: [{addresses: [127.10.0.105]}]
