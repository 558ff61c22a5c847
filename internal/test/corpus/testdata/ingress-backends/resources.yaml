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
metadata: {name: protocols, namespace: default}
spec: {clusterIP: 10.96.1.1, ports: [{name: h2c, port: 81, appProtocol: kubernetes.io/h2c}, {name: ws, port: 82, appProtocol: kubernetes.io/ws}, {name: wss, port: 83, appProtocol: kubernetes.io/wss}, {name: https, port: 84, appProtocol: https}, {name: grpc, port: 85, appProtocol: grpc}]}
---
apiVersion: v1
kind: Service
metadata: {name: headless, namespace: default}
spec: {clusterIP: None, ports: [{name: http, port: 80, targetPort: 8080}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: headless-1, namespace: default, labels: {kubernetes.io/service-name: headless}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints:
- addresses: [10.1.0.1]
---
apiVersion: v1
kind: Service
metadata: {name: external, namespace: default}
spec: {type: ExternalName, externalName: outside.example.net}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: app
  namespace: default
spec:
  ingressClassName: chancery
  tls: [{hosts: ["app.example.com"], secretName: app-tls}]
  rules:
  - host: "app.example.com"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
      - {path: "/h2c", pathType: Prefix, backend: {service: {name: protocols, port: {name: h2c}}}}
      - {path: "/ws", pathType: Prefix, backend: {service: {name: protocols, port: {name: ws}}}}
      - {path: "/wss", pathType: Prefix, backend: {service: {name: protocols, port: {name: wss}}}}
      - {path: "/https", pathType: Prefix, backend: {service: {name: protocols, port: {name: https}}}}
      - {path: "/grpc", pathType: Prefix, backend: {service: {name: protocols, port: {name: grpc}}}}
      - {path: "/headless", pathType: Prefix, backend: {service: {name: headless, port: {name: http}}}}
      - {path: "/external", pathType: Prefix, backend: {service: {name: external, port: {number: 8000}}}}
      - {path: "/missing", pathType: Prefix, backend: {service: {name: missing, port: {number: 80}}}}
      - {path: "/missing-named", pathType: Prefix, backend: {service: {name: missing, port: {name: http}}}}
      - {path: "/no-port", pathType: Prefix, backend: {service: {name: web, port: {number: 81}}}}
