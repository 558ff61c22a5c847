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
kind: Secret
metadata: {name: app-tls, namespace: default}
type: kubernetes.io/tls
data:
  tls.crt: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJWakNCL0tBREFnRUNBaFI3YUxzdDgza0RjUkdZcEJ2aXNhWi9lNlRPclRBS0JnZ3Foa2pPUFFRREFqQWEKTVJnd0ZnWURWUVFEREE5aGNIQXVaWGhoYlhCc1pTNWpiMjB3SUJjTk1qQXdNVEF4TURBd01EQXdXaGdQTWpBMwpNREF4TURFd01EQXdNREJhTUJveEdEQVdCZ05WQkFNTUQyRndjQzVsZUdGdGNHeGxMbU52YlRCWk1CTUdCeXFHClNNNDlBZ0VHQ0NxR1NNNDlBd0VIQTBJQUJIRHd3NG0zUHJFZUtndUhpZnZZWG4wZWZPYzV4Nmx2UFJLZmpScVQKc3VXakR5b25PUTBxcGZpZEo2bklzL20vejZZYitKVDNmQS94UEEvdjB4V2pJK1dqSGpBY01Cb0dBMVVkRVFRVApNQkdDRDJGd2NDNWxlR0Z0Y0d4bExtTnZiVEFLQmdncWhrak9QUVFEQWdOSkFEQkdBaUVBMG9QaEpUYWxPOWpKCmZ6enBOWktMVE1tZDZYRldlZGUvK0dQaGh2M0tFSGdDSVFEV3BmR0dBYkQxRlRUa2pwaGRGcVp2SWVrU09iZUsKTUVSZm1PSThaRDQ1ZGc9PQotLS0tLUVORCBDRVJUSUZJQ0FURS0tLS0tCg==
  tls.key: LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1JR0hBZ0VBTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEJHMHdhd0lCQVFRZ2FYMUlYTzA4dFJDODNhRmUKdVJQUXZKeHZhdldoWGo5dUJHc1Z1V0VvblYyaFJBTkNBQVJ3OE1PSnR6NnhIaW9MaDRuNzJGNTlIbnpuT2NlcApiejBTbjQwYWs3TGxvdzhxSnprTktxWDRuU2VweUxQNXY4K21HL2lVOTN3UDhUd1A3OU1Wb3lQbAotLS0tLUVORCBQUklWQVRFIEtFWS0tLS0tCg==
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {clusterIP: 10.96.0.1, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: solver, namespace: default}
spec: {clusterIP: 10.96.0.2, ports: [{name: http, port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: app
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/ssl-redirect: "true"
spec:
  ingressClassName: chancery
  tls: [{hosts: ["app.example.com"], secretName: app-tls}]
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: new
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/ssl-redirect: "true"
spec:
  ingressClassName: chancery
  tls: [{hosts: ["new.test"], secretName: not-yet}]
  rules:
  - host: "new.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: login
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/auth-url: "http://auth.test/"
spec:
  ingressClassName: chancery
  rules:
  - host: "login.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: cm-acme-http-solver-a
  namespace: default
  annotations:
    kubernetes.io/ingress.class: "ambassador"
    nginx.ingress.kubernetes.io/whitelist-source-range: "0.0.0.0/0,::/0"
spec:
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/.well-known/acme-challenge/one", pathType: Exact, backend: {service: {name: solver, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: cm-acme-http-solver-b
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/whitelist-source-range: "0.0.0.0/0,::/0"
spec:
  ingressClassName: chancery
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/.well-known/acme-challenge/two", pathType: ImplementationSpecific, backend: {service: {name: solver, port: {number: 80}}}}
  - host: "new.test"
    http:
      paths:
      - {path: "/.well-known/acme-challenge/three", pathType: Exact, backend: {service: {name: solver, port: {number: 80}}}}
  - host: "login.test"
    http:
      paths:
      - {path: "/.well-known/acme-challenge/four", pathType: Exact, backend: {service: {name: solver, port: {number: 80}}}}
