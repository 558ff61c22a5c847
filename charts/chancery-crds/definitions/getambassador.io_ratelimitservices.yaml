# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ratelimitservices.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: RateLimitService
    listKind: RateLimitServiceList
    plural: ratelimitservices
    singular: ratelimitservice
  scope: Namespaced
  versions:
  - name: v3alpha1
    schema:
      openAPIV3Schema:
        description: RateLimitService asks an external service whether a request is
          within its limits.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: RateLimitServiceSpec is what a RateLimitService asks for.
            properties:
              ambassador_id:
                items:
                  type: string
                type: array
              domain:
                type: string
              failure_mode_deny:
                type: boolean
              grpc:
                description: RateLimitGRPC says how a gRPC client sees that it is
                  over its limit.
                properties:
                  use_resource_exhausted_code:
                    type: boolean
                type: object
              protocol_version:
                enum:
                - v2
                - v3
                type: string
              service:
                type: string
              stats_name:
                type: string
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
            - service
            type: object
        type: object
    served: true
    storage: true
