# The platform team's Gateway. Both clusters have it, so their routes share it.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: chancery}
spec: {controllerName: chancery.dev/gateway-controller}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: platform}
spec:
  gatewayClassName: chancery
  listeners:
  - {name: http, port: 18080, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}
  - name: https
    port: 18443
    protocol: HTTPS
    hostname: pay.example.com
    tls: {certificateRefs: [{name: pay-tls}]}  # the demo makes this Secret
    allowedRoutes: {namespaces: {from: All}}
