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
kind: Module
metadata:
  name: ambassador
  namespace: default
spec:
  config:
    error_response_overrides:
    - on_status_code: 404
      body:
        text_format: module %RESPONSE_CODE%
    - on_status_code: 500
      body:
        json_format:
          code: '%RESPONSE_CODE%'
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata:
  name: plain
  namespace: default
spec:
  hostname: '*'
  prefix: /plain/
  service: alpha
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata:
  name: own
  namespace: default
spec:
  hostname: '*'
  prefix: /own/
  service: alpha
  error_response_overrides:
  - on_status_code: 404
    body:
      text_format: own
  - on_status_code: 429
    body:
      content_type: text/x-own
      text_format: slow down
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata:
  name: keeps
  namespace: default
spec:
  hostname: '*'
  prefix: /keeps/
  service: alpha
  bypass_error_response_overrides: true
