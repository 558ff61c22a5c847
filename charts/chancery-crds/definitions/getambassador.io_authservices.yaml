# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: authservices.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: AuthService
    listKind: AuthServiceList
    plural: authservices
    singular: authservice
  scope: Namespaced
  versions:
  - name: v3alpha1
    schema:
      openAPIV3Schema:
        description: AuthService asks an external service whether a request may pass.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: AuthServiceSpec is what an AuthService asks for.
            properties:
              add_auth_headers:
                additionalProperties:
                  type: string
                type: object
              add_linkerd_headers:
                type: boolean
              allow_request_body:
                type: boolean
              allowed_authorization_headers:
                items:
                  type: string
                type: array
              allowed_request_headers:
                items:
                  type: string
                type: array
              ambassador_id:
                items:
                  type: string
                type: array
              auth_service:
                type: string
              circuit_breakers:
                items:
                  description: CircuitBreaker limits what is in flight to one upstream
                    for one priority.
                  properties:
                    max_connections:
                      type: integer
                    max_pending_requests:
                      type: integer
                    max_requests:
                      type: integer
                    max_retries:
                      type: integer
                    priority:
                      enum:
                      - default
                      - high
                      type: string
                  type: object
                type: array
              failure_mode_allow:
                type: boolean
              include_body:
                description: AuthIncludeBody sends up to MaxBytes of the request's
                  body along.
                properties:
                  allow_partial:
                    type: boolean
                  max_bytes:
                    type: integer
                required:
                - max_bytes
                - allow_partial
                type: object
              path_prefix:
                type: string
              proto:
                enum:
                - http
                - grpc
                type: string
              protocol_version:
                enum:
                - v2
                - v3
                type: string
              stats_name:
                type: string
              status_on_error:
                description: AuthErrorStatus is the status that clients see when the
                  service fails.
                properties:
                  code:
                    type: integer
                type: object
              timeout_ms:
                type: integer
              tls:
                type: string
              v2ExplicitTLS:
                description: V2ExplicitTLS records how a v2 object spelled its TLS
                  origination. It is kept for round trips through v2 and has no effect
                  on routing.
                properties:
                  serviceScheme:
                    type: string
                  tls:
                    enum:
                    - ""
                    - "null"
                    - bool:true
                    - bool:false
                    - string
                    type: string
                type: object
            required:
            - auth_service
            type: object
        type: object
    served: true
    storage: true
