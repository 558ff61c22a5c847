---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: targetports.chancery.dev
spec:
  group: chancery.dev
  names:
    kind: TargetPort
    listKind: TargetPortList
    plural: targetports
    singular: targetport
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.namespace
      name: Namespace
      type: string
    - jsonPath: .spec.gateway
      name: Gateway
      type: string
    - jsonPath: .spec.port
      name: Port
      type: integer
    - jsonPath: .spec.protocol
      name: Protocol
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          TargetPort records that a port of the Envoys belongs to one port of a Gateway. Its name is the
          number of the Envoys' port. The collector creates and deletes it.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: spec says whose port it is.
            properties:
              ambassadorID:
                description: ambassadorID is that of the Envoys.
                maxLength: 253
                type: string
              gateway:
                description: gateway is the name of the Gateway.
                maxLength: 253
                type: string
              namespace:
                description: namespace is the namespace of the Gateway.
                maxLength: 63
                type: string
              port:
                description: port is the port that clients connect to.
                format: int32
                maximum: 65535
                minimum: 1
                type: integer
              protocol:
                description: protocol is TCP or UDP.
                enum:
                - TCP
                - UDP
                type: string
            required:
            - ambassadorID
            - gateway
            - namespace
            - port
            - protocol
            type: object
            x-kubernetes-validations:
            - message: a target port keeps its Gateway
              rule: self == oldSelf
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources: {}
