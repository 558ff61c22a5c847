# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: tcpmappings.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: TCPMapping
    listKind: TCPMappingList
    plural: tcpmappings
    singular: tcpmapping
  scope: Namespaced
  versions:
  - name: v3alpha1
    schema:
      openAPIV3Schema:
        description: TCPMapping forwards connections of a port, and perhaps of one
          SNI host, to a service.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: TCPMappingSpec is what a TCPMapping asks for. IdleTimeoutMs
              is milliseconds as text, as in the published schema.
            properties:
              address:
                type: string
              ambassador_id:
                items:
                  type: string
                type: array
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
              cluster_tag:
                type: string
              enable_ipv4:
                type: boolean
              enable_ipv6:
                type: boolean
              host:
                type: string
              idle_timeout_ms:
                type: string
              port:
                type: integer
              resolver:
                type: string
              service:
                type: string
              stats_name:
                type: string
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
              weight:
                type: integer
            required:
            - port
            - service
            type: object
        type: object
    served: true
    storage: true
