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
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata:
  name: m
  namespace: default
spec:
  hostname: '*'
  prefix: /c/
  service: alpha
  priority: high
  circuit_breakers:
  - priority: high
    max_connections: 1
    max_pending_requests: 1
    max_requests: 100
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata:
  name: other
  namespace: default
spec:
  hostname: '*'
  prefix: /n/
  service: alpha
  circuit_breakers:
  - priority: high
    max_connections: 1
    max_pending_requests: 1
    max_requests: 100
