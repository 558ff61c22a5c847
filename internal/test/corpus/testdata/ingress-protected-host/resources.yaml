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
metadata: {name: web, namespace: default}
spec: {clusterIP: 10.96.0.1, ports: [{name: http, port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: one
  namespace: default
spec:
  ingressClassName: chancery
  rules:
  - host: "one.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
      - {path: "/api/deeper", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: one-api
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/auth-tls-verify-client: "on"
    nginx.ingress.kubernetes.io/auth-tls-secret: "default/ca"
    nginx.ingress.kubernetes.io/server-alias: "alias.test"
spec:
  ingressClassName: chancery
  rules:
  - host: "one.test"
    http:
      paths:
      - {path: "/api", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: two
  namespace: default
spec:
  ingressClassName: chancery
  rules:
  - host: "two.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
      - {path: "/api/deeper", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: two-api
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/server-snippet: "location /internal { deny all; }"
spec:
  ingressClassName: chancery
  rules:
  - host: "two.test"
    http:
      paths:
      - {path: "/api", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: three
  namespace: default
spec:
  ingressClassName: chancery
  rules:
  - host: "three.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
      - {path: "/api/deeper", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: three-api
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/ssl-passthrough: "True"
spec:
  ingressClassName: chancery
  rules:
  - host: "three.test"
    http:
      paths:
      - {path: "/api", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: rest
  namespace: default
spec:
  ingressClassName: chancery
  defaultBackend: {service: {name: web, port: {number: 80}}}
