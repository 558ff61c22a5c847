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
kind: Mapping
metadata: {name: "b", namespace: default}
spec:
  hostname: "*"
  prefix: /b/
  service: example.org
  host_redirect: true
  path_redirect: /new?x=1
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "d", namespace: other}
spec:
  hostname: "*"
  prefix: /d/
  service: Example
  host_redirect: true
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "e", namespace: default}
spec:
  hostname: "*"
  prefix: "/e/(x|y)/.*"
  prefix_regex: true
  service: example.org
  host_redirect: true
  regex_redirect: {pattern: "^/e/(x|y)/(.*)$", substitution: "/\\2/\\1"}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "f", namespace: default}
spec:
  hostname: "*"
  prefix: /f
  prefix_exact: true
  service: example.org
  host_redirect: true
  prefix_redirect: /g
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "g", namespace: default}
spec:
  hostname: "*"
  prefix: /g/
  service: example.org
  host_redirect: true
  redirect_response_code: 307
  add_response_headers: {x-a: {value: b}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: "i", namespace: default}
spec:
  hostname: "*"
  prefix: /i/
  service: example.org
  host_redirect: true
  case_sensitive: false
  prefix_redirect: /j/
