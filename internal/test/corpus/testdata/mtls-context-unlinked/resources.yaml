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
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {clusterIP: 127.10.0.1, ports: [{name: http, port: 80}]}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: web, namespace: default}
spec: {hostname: app.example.com, prefix: /, service: web}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: app, namespace: default}
spec: {hostname: app.example.com, tlsSecret: {name: app-tls}}
---
apiVersion: getambassador.io/v3alpha1
kind: TLSContext
metadata: {name: clients, namespace: default}
spec: {hosts: [app.example.com], secret: app-tls, ca_secret: clients-ca, cert_required: true}
---
apiVersion: v1
kind: Secret
metadata: {name: app-tls, namespace: default}
type: kubernetes.io/tls
data:
  tls.crt: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJnVENDQVNpZ0F3SUJBZ0lCQWpBS0JnZ3Foa2pPUFFRREFqQVpNUmN3RlFZRFZRUURFdzVqWVM1bGVHRnQKY0d4bExtTnZiVEFnRncweU1EQXhNREV3TURBd01EQmFHQTh5TVRJd01ERXdNVEF3TURBd01Gb3dIVEViTUJrRwpBMVVFQXhNU2MyVnlkbVZ5TG1WNFlXMXdiR1V1WTI5dE1Ga3dFd1lIS29aSXpqMENBUVlJS29aSXpqMERBUWNEClFnQUVnb3p6MlV4RXdvWmVsWTdKcFZtUG5rN2I3dW1OcW1VaE5pUlRVSkZBN2VHaGkrYUpqa0lWSnA2RmYxMjAKemNvaEZIN1BzdXo0QXE3dVlaWUtUS01qNHFOYk1Ga3dEZ1lEVlIwUEFRSC9CQVFEQWdlQU1Bd0dBMVVkRXdFQgovd1FDTUFBd0h3WURWUjBqQkJnd0ZvQVU4OTVYOFBsZi85S2NBRlM5eGtzZGp6MHhZb0F3R0FZRFZSMFJCQkV3CkQ0SU5LaTVsZUdGdGNHeGxMbU52YlRBS0JnZ3Foa2pPUFFRREFnTkhBREJFQWlBSnczTDlxVW02Z1dOc0NTSEwKVjF2RWRScVkrSkxUSVdLR0JLZUJpcDNUZEFJZ1dGdFhRT1pyQ3Yvek9ubWlMWUNBVnNxRlUxRUZLcFIvL1dNaApFblVoT0d3PQotLS0tLUVORCBDRVJUSUZJQ0FURS0tLS0tCg==
  tls.key: LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1JR0hBZ0VBTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEJHMHdhd0lCQVFRZ3VFUzhnMWx0ejdwUENsdEoKSmg2SU9wVmxabzdOT3NtSkczSTRMOHY2bThLaFJBTkNBQVNDalBQWlRFVENobDZWanNtbFdZK2VUdHZ1NlkycQpaU0UySkZOUWtVRHQ0YUdMNW9tT1FoVW1ub1YvWGJUTnlpRVVmcyt5N1BnQ3J1NWhsZ3BNb3lQaQotLS0tLUVORCBQUklWQVRFIEtFWS0tLS0tCg==
---
apiVersion: v1
kind: Secret
metadata: {name: clients-ca, namespace: default}
data:
  tls.crt: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJaakNDQVF1Z0F3SUJBZ0lCQVRBS0JnZ3Foa2pPUFFRREFqQVpNUmN3RlFZRFZRUURFdzVqWVM1bGVHRnQKY0d4bExtTnZiVEFnRncweU1EQXhNREV3TURBd01EQmFHQTh5TVRJd01ERXdNVEF3TURBd01Gb3dHVEVYTUJVRwpBMVVFQXhNT1kyRXVaWGhoYlhCc1pTNWpiMjB3V1RBVEJnY3Foa2pPUFFJQkJnZ3Foa2pPUFFNQkJ3TkNBQVNhCng4SlArSjRIRFQra3ZCUFJNcGF6TVdndkh6ZmkyOHovOW5OaUlrRG5Lb3RaK1dXK2liSnNNRnVVMTYvNERoR1EKNDI3QXVaUEdxYUc0bzhQc3pGcGtvMEl3UURBT0JnTlZIUThCQWY4RUJBTUNBUVl3RHdZRFZSMFRBUUgvQkFVdwpBd0VCL3pBZEJnTlZIUTRFRmdRVTg5NVg4UGxmLzlLY0FGUzl4a3NkanoweFlvQXdDZ1lJS29aSXpqMEVBd0lEClNRQXdSZ0loQU52dFB2dkZmSldpQkM2REVrdjlQSEJOWXlVUFNPSUIyZU1jUUhzMzM5eWxBaUVBbEthRHEzS1gKLzFLL3ROVE1YY0tPcHd5N0xrZ2xsa3FGZFdUWEpNQXFvck09Ci0tLS0tRU5EIENFUlRJRklDQVRFLS0tLS0K
