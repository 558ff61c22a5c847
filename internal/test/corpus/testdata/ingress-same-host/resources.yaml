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
metadata: {name: api, namespace: default}
spec: {clusterIP: 10.96.0.1, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {clusterIP: 10.96.0.2, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: docs, namespace: default}
spec: {clusterIP: 10.96.0.3, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: late, namespace: default}
spec: {clusterIP: 10.96.0.4, ports: [{name: http, port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: api
  namespace: default
  creationTimestamp: "2021-01-01T00:00:00Z"
  annotations:
    kubernetes.io/ingress.class: "ambassador"
spec:
  tls: [{hosts: ["app.example.com"], secretName: app-tls}]
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/api", pathType: Prefix, backend: {service: {name: api, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: web
  namespace: default
  creationTimestamp: "2022-01-01T00:00:00Z"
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
  name: docs
  namespace: default
  creationTimestamp: "2023-01-01T00:00:00Z"
spec:
  ingressClassName: chancery
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/docs", pathType: Prefix, backend: {service: {name: docs, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: a-late
  namespace: default
  creationTimestamp: "2024-01-01T00:00:00Z"
spec:
  ingressClassName: chancery
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/api/", pathType: Prefix, backend: {service: {name: late, port: {number: 80}}}}
      - {path: "/late", pathType: Prefix, backend: {service: {name: late, port: {number: 80}}}}
