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
apiVersion: v1
kind: Service
metadata: {name: rls, namespace: default}
spec:
  selector: {app: rls}
  ports:
  - {name: p80, port: 80, targetPort: 8080}
---
apiVersion: getambassador.io/v3alpha1
kind: RateLimitService
metadata: {name: rls, namespace: default}
spec:
  service: rls
  protocol_version: v3
  timeout_ms: 1000
  domain: own
---
apiVersion: getambassador.io/v3alpha1
kind: Module
metadata: {name: ambassador, namespace: default}
spec:
  config:
    default_labels:
      ambassador:
        defaults:
        - generic_key: {value: always}
      own:
        defaults:
        - generic_key: {value: owned}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "m", namespace: default}
spec:
  hostname: "*"
  prefix: /m/
  service: alpha
  labels:
    own:
    - grp:
      - generic_key: {value: x}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "n", namespace: default}
spec:
  hostname: "*"
  prefix: /n/
  service: alpha
