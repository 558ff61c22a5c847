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
  name: any
  namespace: default
spec:
  hostname: '*'
  requestPolicy:
    insecure:
      action: Route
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
apiVersion: v1
kind: Service
metadata:
  name: auth-a
  namespace: default
spec:
  selector:
    app: auth-a
  ports:
  - name: web
    port: 80
    targetPort: 8080
  clusterIP: 10.96.1.1
---
apiVersion: v1
kind: Service
metadata:
  name: auth-b
  namespace: default
spec:
  selector:
    app: auth-b
  ports:
  - name: web
    port: 80
    targetPort: 8080
  clusterIP: 10.96.1.2
---
apiVersion: getambassador.io/v3alpha1
kind: AuthService
metadata:
  name: a
  namespace: default
spec:
  auth_service: auth-a
  allowed_request_headers:
  - x-echo-status
---
apiVersion: getambassador.io/v3alpha1
kind: AuthService
metadata:
  name: b
  namespace: default
spec:
  auth_service: auth-b
  allowed_request_headers:
  - x-other
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata:
  name: m
  namespace: default
spec:
  hostname: '*'
  prefix: /m/
  service: alpha
