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
  - {name: p443, port: 443, targetPort: 8443}
---
apiVersion: v1
kind: Service
metadata: {name: a-service-with-a-name-so-long-that-it-is-cut, namespace: default}
spec:
  selector: {app: a-service-with-a-name-so-long-that-it-is-cut}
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
---
apiVersion: getambassador.io/v2
kind: Mapping
metadata: {name: "m", namespace: default}
spec:
  prefix: /m/
  service: alpha
  labels:
    ambassador:
    - g1:
      - source_cluster
      - destination_cluster
      - remote_address
      - plain
      - generic_key: gk
      - x-h: {header: x-hdr, omit_if_not_present: true}
    - g2:
      - x-rls-allow: {header: x-allow}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "n", namespace: default}
spec:
  hostname: "*"
  prefix: /n/
  service: https://alpha.default:443
  cluster_tag: tag-1
  host_rewrite: h.example.com
  circuit_breakers: [{max_requests: 10, priority: high}]
  labels:
    ambassador:
    - g1:
      - destination_cluster: {key: destination_cluster}
      - request_headers: {key: x-rls-allow, header_name: x-allow}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "l", namespace: default}
spec:
  hostname: "*"
  prefix: /l/
  service: a-service-with-a-name-so-long-that-it-is-cut.default
  labels:
    ambassador:
    - g1:
      - destination_cluster: {key: destination_cluster}
      - request_headers: {key: x-rls-allow, header_name: x-allow}
