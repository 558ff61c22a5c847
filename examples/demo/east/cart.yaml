# The route that the demo changes, with the annotations that a deployment from Git would give it.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: cart
  namespace: shop
  annotations:
    argocd.argoproj.io/tracking-id: shop:gateway.networking.k8s.io/HTTPRoute:shop/cart
    git-commit: 1a7e0c4
spec:
  parentRefs: [{name: edge, namespace: platform}]
  hostnames: [shop.example.com]
  rules:
  - matches: [{path: {value: /cart}}]
    backendRefs:
    - name: cart-v1
      port: 18081
