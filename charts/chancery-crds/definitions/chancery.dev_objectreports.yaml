---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: objectreports.chancery.dev
spec:
  group: chancery.dev
  names:
    categories:
    - chancery
    kind: ObjectReport
    listKind: ObjectReportList
    plural: objectreports
    shortNames:
    - objr
    singular: objectreport
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.object.kind
      name: Kind
      type: string
    - jsonPath: .status.object.name
      name: Object
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.conditions[?(@.type=="Served")].status
      name: Served
      type: string
    - jsonPath: .status.findings[0].code
      name: Code
      type: string
    - jsonPath: .status.served.revision
      name: Revision
      priority: 1
      type: string
    - jsonPath: .status.since
      name: Since
      type: date
    - jsonPath: .status.message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          ObjectReport is Chancery's report on one object. It exists only if the object is not served as
          written, or has warnings. It is in the namespace of the object and is deleted with it. Only
          Chancery writes it.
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
          status:
            description: status has the report. There is no spec.
            properties:
              conditions:
                description: |-
                  conditions are Served, Rejected, Shadowed and Held. If a finding is the cause, its code is
                  the reason.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: |-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: |-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: |-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: |-
                        reason contains a programmatic identifier indicating the reason for the condition's last transition.
                        Producers of specific condition types may define expected values and meanings for this field,
                        and whether the values are considered a guaranteed API.
                        The value should be a CamelCase string.
                        This field may not be empty.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      maxLength: 316
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              findings:
                description: findings lists the findings, errors first.
                items:
                  description: Finding is a finding about an object.
                  properties:
                    code:
                      description: code is CHYnnnn. chancery get findings explains
                        it.
                      type: string
                    message:
                      description: message says what was found.
                      maxLength: 1024
                      type: string
                    other:
                      description: other is the other object concerned, if there is
                        one, as in chancery get.
                      type: string
                    path:
                      description: path is the path of the field, such as spec.prefix.
                      type: string
                    remedy:
                      description: remedy says what to do.
                      maxLength: 1024
                      type: string
                    severity:
                      description: severity says how serious the finding is.
                      enum:
                      - error
                      - warning
                      - info
                      type: string
                  required:
                  - code
                  - message
                  - severity
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
              message:
                description: message has the most important finding in one line, with
                  what to do about it.
                maxLength: 1024
                type: string
              moreFindings:
                description: moreFindings is the number of findings that are not listed.
                format: int32
                type: integer
              object:
                description: object is the object that the report is about.
                properties:
                  digest:
                    description: digest identifies the version that the report is
                      about, as in chancery history.
                    type: string
                  generation:
                    description: generation is the object's metadata.generation.
                    format: int64
                    type: integer
                  group:
                    description: group is empty for the core group.
                    type: string
                  kind:
                    description: kind is the kind of the object.
                    type: string
                  name:
                    description: name is the name of the object.
                    type: string
                  namespace:
                    description: namespace is empty for cluster-scoped objects.
                    type: string
                  uid:
                    description: uid is the object's metadata.uid.
                    type: string
                required:
                - kind
                - name
                type: object
              served:
                description: |-
                  served is the version of the object that Envoys were proved to serve. It is absent if they
                  serve none.
                properties:
                  digest:
                    description: digest identifies the served version of the object.
                    type: string
                  fingerprint:
                    description: fingerprint is the fingerprint of the revision.
                    type: string
                  revision:
                    description: revision is the first revision that served this version,
                      as in chancery history.
                    type: string
                  since:
                    description: since is the time at which the revision was recorded.
                    format: date-time
                    type: string
                required:
                - revision
                type: object
              since:
                description: since is the time at which the state began.
                format: date-time
                type: string
              state:
                description: state summarises the conditions in one word.
                enum:
                - Rejected
                - Held
                - Shadowed
                - Waiting
                - Inactive
                - Warning
                type: string
            required:
            - object
            - state
            type: object
        type: object
    served: true
    storage: true
    subresources: {}
