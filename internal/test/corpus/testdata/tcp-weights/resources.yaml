apiVersion: v1
kind: Service
metadata: {name: alpha, namespace: default}
spec:
  selector: {app: alpha}
  ports:
  - {name: p80, port: 80, targetPort: 8080}
---
apiVersion: v1
kind: Service
metadata: {name: beta, namespace: default}
spec:
  selector: {app: beta}
  ports:
  - {name: p80, port: 80, targetPort: 8080}
---
apiVersion: getambassador.io/v3alpha1
kind: TCPMapping
metadata: {name: a, namespace: default}
spec: {port: 6789, service: alpha, weight: 50}
---
apiVersion: getambassador.io/v3alpha1
kind: TCPMapping
metadata: {name: b, namespace: default}
spec: {port: 6789, service: beta, weight: 50}
