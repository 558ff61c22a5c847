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
apiVersion: v1
kind: Service
metadata: {name: next, namespace: default}
spec: {clusterIP: 10.96.0.2, ports: [{name: http, port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: deny
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/denylist-source-range: "0.0.0.0/0"
spec:
  ingressClassName: chancery
  rules:
  - host: "deny.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: apisix
  namespace: default
  annotations:
    k8s.apisix.apache.org/allowlist-source-range: "192.0.2.0/24"
spec:
  ingressClassName: chancery
  rules:
  - host: "apisix.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: voyager
  namespace: default
  annotations:
    ingress.appscode.com/auth-type: "basic"
spec:
  ingressClassName: chancery
  rules:
  - host: "voyager.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: skipper
  namespace: default
  annotations:
    zalando.org/skipper-filter: "basicAuth(\"/users\")"
spec:
  ingressClassName: chancery
  rules:
  - host: "skipper.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: alb
  namespace: default
  annotations:
    alb.ingress.kubernetes.io/conditions.web: "[{\"field\":\"source-ip\"}]"
spec:
  ingressClassName: chancery
  rules:
  - host: "alb.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: unlisted
  namespace: default
  annotations:
    edge.example.com/require-auth: "true"
spec:
  ingressClassName: chancery
  rules:
  - host: "unlisted.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: misspelt
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/whitlist-source-range: "192.0.2.0/24"
spec:
  ingressClassName: chancery
  rules:
  - host: "misspelt.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: a-canary
  namespace: default
  creationTimestamp: "2020-01-01T00:00:00Z"
  annotations:
    nginx.ingress.kubernetes.io/canary: "True"
    nginx.ingress.kubernetes.io/canary-weight: "1"
spec:
  ingressClassName: chancery
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: next, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: app
  namespace: default
  annotations:
    cert-manager.io/issuer: "authority"
    nginx.ingress.kubernetes.io/proxy-body-size: "8m"
spec:
  ingressClassName: chancery
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
