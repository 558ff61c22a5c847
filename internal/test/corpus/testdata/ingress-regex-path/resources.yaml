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
metadata: {name: cars, namespace: default}
spec: {clusterIP: 10.96.0.1, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: app, namespace: default}
spec: {clusterIP: 10.96.0.2, ports: [{name: http, port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: blog
  namespace: default
spec:
  ingressClassName: chancery
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/blog/.*-cars.*", pathType: Prefix, backend: {service: {name: cars, port: {number: 80}}}}
      - {path: "/api(/|$)(.*)", pathType: ImplementationSpecific, backend: {service: {name: app, port: {number: 80}}}}
      - {path: "/(?!admin)(.*)", pathType: ImplementationSpecific, backend: {service: {name: app, port: {number: 80}}}}
      - {path: "/v1.0", pathType: Prefix, backend: {service: {name: app, port: {number: 80}}}}
