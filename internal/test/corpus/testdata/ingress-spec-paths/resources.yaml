apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: http, namespace: default}
spec: {port: 8080, protocol: HTTP, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: https, namespace: default}
spec: {port: 8443, protocol: HTTPS, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: chancery}
spec: {controller: chancery.dev/ingress-controller}
---
apiVersion: v1
kind: Service
metadata: {name: exact, namespace: default}
spec: {clusterIP: 10.96.0.1, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: prefix, namespace: default}
spec: {clusterIP: 10.96.0.2, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: long, namespace: default}
spec: {clusterIP: 10.96.0.3, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: short, namespace: default}
spec: {clusterIP: 10.96.0.4, ports: [{name: http, port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: paths
  namespace: default
spec:
  ingressClassName: chancery
  rules:
  - host: "exact.test"
    http:
      paths:
      - {path: "/cart", pathType: Exact, backend: {service: {name: exact, port: {number: 80}}}}
      - {path: "/docs/", pathType: Exact, backend: {service: {name: exact, port: {number: 80}}}}
  - host: "prefix.test"
    http:
      paths:
      - {path: "/shop", pathType: Prefix, backend: {service: {name: short, port: {number: 80}}}}
      - {path: "/shop/books", pathType: Prefix, backend: {service: {name: long, port: {number: 80}}}}
      - {path: "/cart", pathType: Prefix, backend: {service: {name: prefix, port: {number: 80}}}}
      - {path: "/help/faq/", pathType: Prefix, backend: {service: {name: prefix, port: {number: 80}}}}
  - host: "mixed.test"
    http:
      paths:
      - {path: "/cart/", pathType: Prefix, backend: {service: {name: prefix, port: {number: 80}}}}
      - {path: "/cart", pathType: Exact, backend: {service: {name: exact, port: {number: 80}}}}
      - {path: "/", pathType: Prefix, backend: {service: {name: short, port: {number: 80}}}}
      - {path: "/", pathType: Exact, backend: {service: {name: exact, port: {number: 80}}}}
  - host: "own.test"
    http:
      paths:
      - {path: "/cart", pathType: ImplementationSpecific, backend: {service: {name: prefix, port: {number: 80}}}}
