# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: logservices.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: LogService
    listKind: LogServiceList
    plural: logservices
    singular: logservice
  scope: Namespaced
  versions:
  - name: v3alpha1
    schema:
      openAPIV3Schema:
        description: LogService receives access logs over gRPC.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: LogServiceSpec is what a LogService asks for. FlushIntervalTime
              is seconds.
            properties:
              ambassador_id:
                items:
                  type: string
                type: array
              driver:
                enum:
                - tcp
                - http
                type: string
              driver_config:
                description: LogDriverConfig is for the http driver only.
                properties:
                  additional_log_headers:
                    items:
                      description: AdditionalLogHeader names a header to log, and
                        where it is looked for.
                      properties:
                        during_request:
                          type: boolean
                        during_response:
                          type: boolean
                        during_trailer:
                          type: boolean
                        header_name:
                          type: string
                      type: object
                    type: array
                type: object
              flush_interval_byte_size:
                type: integer
              flush_interval_time:
                type: integer
              grpc:
                type: boolean
              protocol_version:
                enum:
                - v2
                - v3
                type: string
              service:
                type: string
              stats_name:
                type: string
            type: object
        type: object
    served: true
    storage: true
