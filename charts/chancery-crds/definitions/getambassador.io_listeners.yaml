# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: listeners.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: Listener
    listKind: ListenerList
    plural: listeners
    singular: listener
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.port
      name: Port
      type: string
    - jsonPath: .spec.protocol
      name: Protocol
      type: string
    - jsonPath: .spec.protocolStack
      name: Stack
      type: string
    - jsonPath: .spec.statsPrefix
      name: StatsPrefix
      type: string
    - jsonPath: .spec.securityModel
      name: Security
      type: string
    - jsonPath: .spec.l7Depth
      name: L7Depth
      type: string
    name: v3alpha1
    schema:
      openAPIV3Schema:
        description: Listener opens a port.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: ListenerSpec is what a Listener asks for. ProtocolStack,
              outermost first, overrides Protocol.
            properties:
              ambassador_id:
                items:
                  type: string
                type: array
              hostBinding:
                description: 'HostBinding says which Hosts a Listener serves: both
                  conditions must hold.'
                properties:
                  namespace:
                    description: NamespaceBinding chooses Hosts by namespace. An empty
                      From means SELF, the Listener's own.
                    properties:
                      from:
                        enum:
                        - SELF
                        - ALL
                        - SELECTOR
                        type: string
                    type: object
                  selector:
                    description: LabelSelector selects objects by their labels, as
                      in Kubernetes. All requirements must hold.
                    properties:
                      matchExpressions:
                        items:
                          description: 'LabelSelectorRequirement relates a label key
                            to values by an operator: In, NotIn, Exists or DoesNotExist.'
                          properties:
                            key:
                              type: string
                            operator:
                              type: string
                            values:
                              items:
                                type: string
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        type: object
                    type: object
                type: object
              l7Depth:
                format: int32
                type: integer
              port:
                maximum: 65535
                minimum: 1
                type: integer
              protocol:
                enum:
                - HTTP
                - HTTPS
                - HTTPPROXY
                - HTTPSPROXY
                - TCP
                - TLS
                - UDP
                type: string
              protocolStack:
                items:
                  enum:
                  - HTTP
                  - PROXY
                  - TLS
                  - TCP
                  - UDP
                  type: string
                type: array
              securityModel:
                enum:
                - XFP
                - SECURE
                - INSECURE
                type: string
              statsPrefix:
                type: string
            required:
            - port
            - securityModel
            - hostBinding
            type: object
        type: object
    served: true
    storage: true
