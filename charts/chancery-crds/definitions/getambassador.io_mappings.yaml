# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mappings.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: Mapping
    listKind: MappingList
    plural: mappings
    singular: mapping
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.host
      name: Source Host
      type: string
    - jsonPath: .spec.prefix
      name: Source Prefix
      type: string
    - jsonPath: .spec.service
      name: Dest Service
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.reason
      name: Reason
      type: string
    name: v3alpha1
    schema:
      openAPIV3Schema:
        description: Mapping routes requests that match a prefix, and more, to a service.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: MappingSpec is what a Mapping asks for. Fields ending in
              _ms are milliseconds.
            properties:
              add_linkerd_headers:
                type: boolean
              add_request_headers:
                additionalProperties:
                  description: 'AddedHeader is the value of a header that a route
                    adds. Append nil means true: the value is added beside one that
                    is already there. In v1 and v2 it may be a bare string.'
                  properties:
                    append:
                      type: boolean
                    v2Representation:
                      enum:
                      - ""
                      - string
                      - "null"
                      type: string
                    value:
                      type: string
                  type: object
                type: object
              add_response_headers:
                additionalProperties:
                  description: 'AddedHeader is the value of a header that a route
                    adds. Append nil means true: the value is added beside one that
                    is already there. In v1 and v2 it may be a bare string.'
                  properties:
                    append:
                      type: boolean
                    v2Representation:
                      enum:
                      - ""
                      - string
                      - "null"
                      type: string
                    value:
                      type: string
                  type: object
                type: object
              allow_upgrade:
                items:
                  type: string
                type: array
              ambassador_id:
                items:
                  type: string
                type: array
              auth_context_extensions:
                additionalProperties:
                  type: string
                type: object
              auto_host_rewrite:
                type: boolean
              bypass_auth:
                type: boolean
              bypass_error_response_overrides:
                type: boolean
              case_sensitive:
                type: boolean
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
              cluster_idle_timeout_ms:
                type: integer
              cluster_max_connection_lifetime_ms:
                type: integer
              cluster_tag:
                type: string
              connect_timeout_ms:
                type: integer
              cors:
                description: CORS says which other origins may call a route. MaxAge
                  is seconds as text.
                properties:
                  credentials:
                    type: boolean
                  exposed_headers:
                    items:
                      type: string
                    type: array
                  headers:
                    items:
                      type: string
                    type: array
                  max_age:
                    type: string
                  methods:
                    items:
                      type: string
                    type: array
                  origins:
                    items:
                      type: string
                    type: array
                  v2CommaSeparatedOrigins:
                    type: boolean
                type: object
              dns_type:
                type: string
              docs:
                description: Docs describes the API behind a Mapping. It has no effect
                  on routing.
                properties:
                  display_name:
                    type: string
                  ignored:
                    type: boolean
                  path:
                    type: string
                  timeout_ms:
                    type: integer
                  url:
                    type: string
                type: object
              enable_ipv4:
                type: boolean
              enable_ipv6:
                type: boolean
              envoy_override:
                type: object
                x-kubernetes-preserve-unknown-fields: true
              error_response_overrides:
                items:
                  description: ErrorResponseOverride replaces the body of a response
                    with this status.
                  properties:
                    body:
                      description: 'ErrorResponseBody is the body of an ErrorResponseOverride:
                        one of the formats.'
                      properties:
                        content_type:
                          type: string
                        json_format:
                          additionalProperties:
                            type: string
                          type: object
                        text_format:
                          type: string
                        text_format_source:
                          description: TextFormatSource names a file of the gateway's
                            own file system.
                          properties:
                            filename:
                              type: string
                          type: object
                      type: object
                    on_status_code:
                      maximum: 599
                      minimum: 400
                      type: integer
                  required:
                  - on_status_code
                  - body
                  type: object
                minItems: 1
                type: array
              grpc:
                type: boolean
              headers:
                additionalProperties:
                  type: string
                type: object
              health_checks:
                items:
                  description: HealthCheck is one active check of an upstream's endpoints.
                    Interval and Timeout are duration text.
                  properties:
                    health_check:
                      description: 'HealthCheckTarget is what a HealthCheck asks:
                        exactly one is set.'
                      maxProperties: 1
                      minProperties: 1
                      properties:
                        grpc:
                          description: GRPCHealthCheck asks the gRPC health service.
                          properties:
                            authority:
                              type: string
                            upstream_name:
                              type: string
                          required:
                          - upstream_name
                          type: object
                        http:
                          description: HTTPHealthCheck asks for a path and judges
                            the status.
                          properties:
                            add_request_headers:
                              additionalProperties:
                                description: 'AddedHeader is the value of a header
                                  that a route adds. Append nil means true: the value
                                  is added beside one that is already there. In v1
                                  and v2 it may be a bare string.'
                                properties:
                                  append:
                                    type: boolean
                                  v2Representation:
                                    enum:
                                    - ""
                                    - string
                                    - "null"
                                    type: string
                                  value:
                                    type: string
                                type: object
                              type: object
                            expected_statuses:
                              items:
                                description: StatusRange is a range of HTTP statuses,
                                  both ends included.
                                properties:
                                  max:
                                    maximum: 599
                                    minimum: 100
                                    type: integer
                                  min:
                                    maximum: 599
                                    minimum: 100
                                    type: integer
                                required:
                                - min
                                - max
                                type: object
                              type: array
                            hostname:
                              type: string
                            path:
                              type: string
                            remove_request_headers:
                              items:
                                type: string
                              type: array
                          required:
                          - path
                          type: object
                      type: object
                    healthy_threshold:
                      type: integer
                    interval:
                      type: string
                    timeout:
                      type: string
                    unhealthy_threshold:
                      type: integer
                  required:
                  - health_check
                  type: object
                minItems: 1
                type: array
              host:
                type: string
              host_redirect:
                type: boolean
              host_regex:
                type: boolean
              host_rewrite:
                type: string
              hostname:
                type: string
              idle_timeout_ms:
                type: integer
              keepalive:
                description: 'KeepAlive sets TCP keep-alive towards an upstream: seconds,
                  and a count of probes.'
                properties:
                  idle_time:
                    type: integer
                  interval:
                    type: integer
                  probes:
                    type: integer
                type: object
              labels:
                additionalProperties:
                  items:
                    additionalProperties:
                      items:
                        description: 'LabelSpecifier is one label of a rate-limit
                          descriptor: exactly one is set. In v1 and v2 it may be a
                          bare string.'
                        maxProperties: 1
                        minProperties: 1
                        properties:
                          destination_cluster:
                            description: LabelDestinationCluster labels with Envoy's
                              destination cluster.
                            properties:
                              key:
                                enum:
                                - destination_cluster
                                type: string
                            required:
                            - key
                            type: object
                          generic_key:
                            description: LabelGenericKey labels with a constant. An
                              empty Key means "generic_key".
                            properties:
                              key:
                                type: string
                              v2Shorthand:
                                type: boolean
                              value:
                                type: string
                            required:
                            - value
                            type: object
                          remote_address:
                            description: LabelRemoteAddress labels with the client's
                              address.
                            properties:
                              key:
                                enum:
                                - remote_address
                                type: string
                            required:
                            - key
                            type: object
                          request_headers:
                            description: LabelRequestHeaders labels with the value
                              of a request header; without the header the whole group
                              does not apply.
                            properties:
                              header_name:
                                type: string
                              key:
                                type: string
                              omit_if_not_present:
                                type: boolean
                            required:
                            - key
                            - header_name
                            type: object
                          source_cluster:
                            description: LabelSourceCluster labels with Envoy's source
                              cluster.
                            properties:
                              key:
                                enum:
                                - source_cluster
                                type: string
                            required:
                            - key
                            type: object
                        type: object
                      type: array
                    maxProperties: 1
                    minProperties: 1
                    type: object
                  type: array
                type: object
              load_balancer:
                description: LoadBalancer chooses among the endpoints of an upstream.
                  Ring hash and maglev take exactly one of Cookie, Header and SourceIP.
                properties:
                  cookie:
                    description: LoadBalancerCookie is the cookie that keeps a client
                      on one endpoint. TTL is duration text.
                    properties:
                      name:
                        type: string
                      path:
                        type: string
                      ttl:
                        type: string
                    required:
                    - name
                    type: object
                  header:
                    type: string
                  policy:
                    enum:
                    - round_robin
                    - ring_hash
                    - maglev
                    - least_request
                    type: string
                  source_ip:
                    type: boolean
                required:
                - policy
                type: object
              method:
                type: string
              method_regex:
                type: boolean
              modules:
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                type: array
              outlier_detection:
                type: string
              path_redirect:
                type: string
              precedence:
                type: integer
              prefix:
                type: string
              prefix_exact:
                type: boolean
              prefix_redirect:
                type: string
              prefix_regex:
                type: boolean
              priority:
                type: string
              query_parameters:
                additionalProperties:
                  type: string
                type: object
              redirect_response_code:
                enum:
                - 301
                - 302
                - 303
                - 307
                - 308
                type: integer
              regex_headers:
                additionalProperties:
                  type: string
                type: object
              regex_query_parameters:
                additionalProperties:
                  type: string
                type: object
              regex_redirect:
                description: RegexMatch rewrites what the RE2 pattern matches into
                  the substitution, where \1 stands for the first group.
                properties:
                  pattern:
                    type: string
                  substitution:
                    type: string
                type: object
              regex_rewrite:
                description: RegexMatch rewrites what the RE2 pattern matches into
                  the substitution, where \1 stands for the first group.
                properties:
                  pattern:
                    type: string
                  substitution:
                    type: string
                type: object
              remove_request_headers:
                items:
                  type: string
                type: array
              remove_response_headers:
                items:
                  type: string
                type: array
              resolver:
                type: string
              respect_dns_ttl:
                type: boolean
              retry_policy:
                description: RetryPolicy says when and how often a request is tried
                  again. PerTryTimeout is duration text such as "500ms".
                properties:
                  num_retries:
                    type: integer
                  per_try_timeout:
                    type: string
                  retry_on:
                    enum:
                    - 5xx
                    - gateway-error
                    - connect-failure
                    - retriable-4xx
                    - refused-stream
                    - retriable-status-codes
                    type: string
                type: object
              rewrite:
                type: string
              service:
                type: string
              shadow:
                type: boolean
              stats_name:
                type: string
              timeout_ms:
                type: integer
              tls:
                type: string
              use_websocket:
                type: boolean
              v2BoolHeaders:
                items:
                  type: string
                type: array
              v2BoolQueryParameters:
                items:
                  type: string
                type: array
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
            - prefix
            - service
            type: object
          status:
            properties:
              reason:
                type: string
              state:
                enum:
                - ""
                - Inactive
                - Running
                type: string
            type: object
        type: object
    served: true
    storage: true
    subresources:
      status: {}
