# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: tracingservices.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: TracingService
    listKind: TracingServiceList
    plural: tracingservices
    singular: tracingservice
  scope: Namespaced
  versions:
  - name: v3alpha1
    schema:
      openAPIV3Schema:
        description: TracingService receives traces.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: TracingServiceSpec is what a TracingService asks for.
            properties:
              ambassador_id:
                items:
                  type: string
                type: array
              config:
                description: TracingConfig is what the drivers read; which fields
                  count depends on the driver.
                properties:
                  access_token_file:
                    type: string
                  collector_cluster:
                    type: string
                  collector_endpoint:
                    type: string
                  collector_endpoint_version:
                    enum:
                    - HTTP_JSON_V1
                    - HTTP_JSON
                    - HTTP_PROTO
                    type: string
                  collector_hostname:
                    type: string
                  propagation_modes:
                    items:
                      enum:
                      - ENVOY
                      - LIGHTSTEP
                      - B3
                      - TRACE_CONTEXT
                      type: string
                    type: array
                  service_name:
                    type: string
                  shared_span_context:
                    type: boolean
                  trace_id_128bit:
                    type: boolean
                type: object
              custom_tags:
                items:
                  description: 'TracingCustomTag adds a tag to spans: one of the sources.'
                  properties:
                    environment:
                      description: TracingTagReference takes a value from an environment
                        variable or a header.
                      properties:
                        default_value:
                          type: string
                        name:
                          type: string
                      required:
                      - name
                      type: object
                    literal:
                      description: TracingTagLiteral is a constant value.
                      properties:
                        value:
                          type: string
                      required:
                      - value
                      type: object
                    request_header:
                      description: TracingTagReference takes a value from an environment
                        variable or a header.
                      properties:
                        default_value:
                          type: string
                        name:
                          type: string
                      required:
                      - name
                      type: object
                    tag:
                      type: string
                  required:
                  - tag
                  type: object
                type: array
              driver:
                enum:
                - lightstep
                - zipkin
                - datadog
                - opentelemetry
                type: string
              sampling:
                description: TracingSampling holds percentages.
                properties:
                  client:
                    type: integer
                  overall:
                    type: integer
                  random:
                    type: integer
                type: object
              service:
                type: string
              stats_name:
                type: string
              tag_headers:
                items:
                  type: string
                type: array
            required:
            - driver
            - service
            type: object
        type: object
    served: true
    storage: true
