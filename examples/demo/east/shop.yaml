# The shop team's backends.
apiVersion: v1
kind: Service
metadata: {name: cart-v1, namespace: shop}
spec: {clusterIP: 127.10.0.101, ports: [{name: http, port: 18081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: cart-v1, namespace: shop, labels: {kubernetes.io/service-name: cart-v1}}
addressType: IPv4
ports: [{name: http, port: 18081}]
endpoints: [{addresses: [127.10.0.101]}]
---
apiVersion: v1
kind: Service
metadata: {name: cart-v2, namespace: shop}
spec: {clusterIP: 127.10.0.102, ports: [{name: http, port: 18081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: cart-v2, namespace: shop, labels: {kubernetes.io/service-name: cart-v2}}
addressType: IPv4
ports: [{name: http, port: 18081}]
endpoints: [{addresses: [127.10.0.102]}]
---
apiVersion: v1
kind: Service
metadata: {name: cart-broken, namespace: shop}
spec: {clusterIP: 127.10.0.103, ports: [{name: http, port: 18081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: cart-broken, namespace: shop, labels: {kubernetes.io/service-name: cart-broken}}
addressType: IPv4
ports: [{name: http, port: 18081}]
endpoints: [{addresses: [127.10.0.103]}]
---
apiVersion: v1
kind: Service
metadata: {name: cart-staging, namespace: shop}
spec: {clusterIP: 127.10.0.104, ports: [{name: http, port: 18081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: cart-staging, namespace: shop, labels: {kubernetes.io/service-name: cart-staging}}
addressType: IPv4
ports: [{name: http, port: 18081}]
endpoints: [{addresses: [127.10.0.104]}]
---
apiVersion: v1
kind: Service
metadata: {name: cart-v3, namespace: shop}
spec: {clusterIP: 127.10.0.106, ports: [{name: http, port: 18081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: cart-v3, namespace: shop, labels: {kubernetes.io/service-name: cart-v3}}
addressType: IPv4
ports: [{name: http, port: 18081}]
endpoints: [{addresses: [127.10.0.106]}]
