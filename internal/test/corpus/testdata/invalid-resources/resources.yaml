apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: listener-8080, namespace: default}
spec:
  port: 8080
  protocol: HTTPS
  securityModel: XFP
  hostBinding:
    namespace: {from: ALL}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: "any", namespace: default}
spec:
  hostname: "*"
  requestPolicy: {insecure: {action: Route}}
---
apiVersion: v1
kind: Service
metadata: {name: alpha, namespace: default}
spec:
  selector: {app: alpha}
  ports:
  - {name: p80, port: 80, targetPort: 8080}
---
apiVersion: getambassador.io/v3alpha1
kind: AuthService
metadata: {name: as, namespace: default}
spec:
  service_bad: alpha
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: m-good, namespace: default}
spec:
  hostname: "*"
  prefix: /good-crd/
  service: alpha
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: m-bad, namespace: default}
spec:
  hostname: "*"
  prefix_bad: /bad-crd/
  service: alpha
---
apiVersion: getambassador.io/v3alpha1
kind: Module
metadata: {name: md, namespace: default}
spec:
  config_bad: []
---
apiVersion: getambassador.io/v3alpha1
kind: RateLimitService
metadata: {name: r, namespace: default}
spec:
  service_bad: alpha
---
apiVersion: getambassador.io/v3alpha1
kind: TCPMapping
metadata: {name: tm1, namespace: default}
spec:
  service: alpha
  port_bad: 8888
---
apiVersion: getambassador.io/v3alpha1
kind: TCPMapping
metadata: {name: tm2, namespace: default}
spec:
  service_bad: alpha
  port: 8888
---
apiVersion: getambassador.io/v3alpha1
kind: TracingService
metadata: {name: ts1, namespace: default}
spec:
  driver_bad: zipkin
  service: alpha
---
apiVersion: getambassador.io/v3alpha1
kind: TracingService
metadata: {name: ts2, namespace: default}
spec:
  driver: zipkin
  service_bad: alpha
---
apiVersion: v1
kind: Service
metadata:
  name: ambassador
  namespace: default
  annotations:
    getambassador.io/config: |
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: AuthService
      name: as-a
      service_bad: alpha
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: Mapping
      name: m-good-a
      hostname: "*"
      prefix: /good-annotation/
      service: alpha
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: Mapping
      name: m-bad-a
      hostname: "*"
      prefix_bad: /bad-annotation/
      service: alpha
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: Module
      name: md-a
      config_bad: []
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: RateLimitService
      name: r-a
      service_bad: alpha
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: TCPMapping
      name: tm1-a
      service: alpha
      port_bad: 8888
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: TCPMapping
      name: tm2-a
      service_bad: alpha
      port: 8888
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: TracingService
      name: ts1-a
      driver_bad: zipkin
      service: alpha
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: TracingService
      name: ts2-a
      driver: zipkin
      service_bad: alpha
      ---
      kind: Mapping
      name: noapi
      prefix: /bad-annotation/
      service: alpha
spec:
  ports: [{name: http, port: 80, targetPort: 8080}]
