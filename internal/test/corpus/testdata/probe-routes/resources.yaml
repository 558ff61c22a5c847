apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata:
  name: listener-8080
  namespace: default
spec:
  port: 8080
  protocol: HTTPS
  securityModel: XFP
  hostBinding:
    namespace:
      from: ALL
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata:
  name: a
  namespace: default
spec:
  hostname: a.example.com
  requestPolicy:
    insecure:
      action: Route
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata:
  name: b
  namespace: default
spec:
  hostname: b.example.com
---
apiVersion: v1
kind: Service
metadata:
  name: alpha
  namespace: default
spec:
  selector:
    app: alpha
  ports:
  - name: web
    port: 80
    targetPort: 8080
---
apiVersion: getambassador.io/v3alpha1
kind: AuthService
metadata:
  name: broken
  namespace: default
spec:
  auth_service: alpha
  proto: grpc
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata:
  name: m
  namespace: default
spec:
  hostname: a.example.com
  prefix: /
  service: alpha
