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
kind: Secret
metadata: {name: wild-tls, namespace: default}
type: kubernetes.io/tls
data:
  tls.crt: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJURENCODZBREFnRUNBaFJ1TE5EeU51YTl1cUJjUncyUUQxMnZGQ1dCT2pBS0JnZ3Foa2pPUFFRREFqQVgKTVJVd0V3WURWUVFEREF3cUxuQmhaMlZ6TG5SbGMzUXdJQmNOTWpBd01UQXhNREF3TURBd1doZ1BNakEzTURBeApNREV3TURBd01EQmFNQmN4RlRBVEJnTlZCQU1NRENvdWNHRm5aWE11ZEdWemREQlpNQk1HQnlxR1NNNDlBZ0VHCkNDcUdTTTQ5QXdFSEEwSUFCTnhXQWZRSnM1SkhtQmdNZkN2MmFyUUR6SjdOd011T3k4TGVxbUlDVXRDUE42Z3gKaFRsNDNCUWhTSWVkNUVpVjBRWjJSY1V0K0Z6QnJSM0NWOTQ2MEgrakd6QVpNQmNHQTFVZEVRUVFNQTZDRENvdQpjR0ZuWlhNdWRHVnpkREFLQmdncWhrak9QUVFEQWdOSUFEQkZBaUVBMGV3cGl5V000T1ljb1VqcEs4QWRnMmhzCkdnYm9lWGNVZ2hKcVBQZWhLdk1DSURMbnVoNU9lT2xlSWtKQlI2NFF3SUxsUEttallRWWNNTUwxQVJyajFzalEKLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo=
  tls.key: LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1JR0hBZ0VBTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEJHMHdhd0lCQVFRZzlZSGpZeWZLa2hMMGlvOWUKWjA1dDMwTjkyUjZjV29VelVOZWdpeEU1ZGVpaFJBTkNBQVRjVmdIMENiT1NSNWdZREh3cjltcTBBOHllemNETApqc3ZDM3FwaUFsTFFqemVvTVlVNWVOd1VJVWlIbmVSSWxkRUdka1hGTGZoY3dhMGR3bGZlT3RCLwotLS0tLUVORCBQUklWQVRFIEtFWS0tLS0tCg==
---
apiVersion: v1
kind: Service
metadata: {name: app, namespace: default}
spec: {clusterIP: 10.96.0.1, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: wild, namespace: default}
spec: {clusterIP: 10.96.0.2, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: named, namespace: default}
spec: {clusterIP: 10.96.0.3, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: any, namespace: default}
spec: {clusterIP: 10.96.0.4, ports: [{name: http, port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: hosts
  namespace: default
spec:
  ingressClassName: chancery
  tls: [{hosts: ["app.example.com"], secretName: app-tls}, {hosts: ["*.pages.test"], secretName: wild-tls}]
  rules:
  - host: "*.pages.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: wild, port: {number: 80}}}}
      - {path: "/long/path", pathType: Prefix, backend: {service: {name: wild, port: {number: 80}}}}
  - host: "app.example.com"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: app, port: {name: http}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: named
  namespace: default
spec:
  ingressClassName: chancery
  rules:
  - host: "named.pages.test"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: named, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: any
  namespace: default
spec:
  ingressClassName: chancery
  rules:
  - http:
      paths:
      - {path: "/any", pathType: Prefix, backend: {service: {name: any, port: {number: 80}}}}
