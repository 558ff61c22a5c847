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
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: alpha-x
  namespace: default
  labels:
    kubernetes.io/service-name: alpha
addressType: IPv4
endpoints:
- addresses:
  - 10.1.0.1
ports:
- name: web
  port: 8080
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
  resolver: endpoint
  outlier_detection: '{"consecutive_5xx": 5}'
  health_checks:
  - health_check:
      http:
        path: /healthz
        expected_statuses:
        - min: 200
          max: 299
    interval: 1s
