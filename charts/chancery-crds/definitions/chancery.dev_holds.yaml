---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: holds.chancery.dev
spec:
  group: chancery.dev
  names:
    categories:
    - chancery
    kind: Hold
    listKind: HoldList
    plural: holds
    singular: hold
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.kind
      name: Kind
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.hold
      name: Hold
      type: string
    - jsonPath: .spec.until
      name: Until
      type: date
    - jsonPath: .spec.reason
      name: Reason
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          Hold declares a hold on objects of its own namespace and cluster: an object hold on a bad change,
          or a freeze. It creates the same hold as chancery rollback OBJECT or chancery freeze, and is
          listed with those. Deleting the Hold releases it.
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
            description: spec describes the hold. Changing it releases the previous
              hold and creates another.
            properties:
              kind:
                description: |-
                  kind is Object or Freeze. Object serves objects as they were at a restore point until the
                  source no longer has the bad change. Freeze keeps serving the namespace as it is.
                enum:
                - Object
                - Freeze
                type: string
              objects:
                description: objects lists the objects in the Hold's namespace that
                  are rolled back to the restore point.
                items:
                  description: HeldObject names an object in the Hold's namespace.
                  properties:
                    group:
                      description: group is empty for the core group.
                      maxLength: 253
                      type: string
                    kind:
                      description: kind is the kind of the object, such as Mapping
                        or HTTPRoute.
                      maxLength: 63
                      minLength: 1
                      type: string
                    name:
                      description: name is the name of the object.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - kind
                  - name
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              reason:
                description: reason is the reason for the hold. It is recorded in
                  the history.
                maxLength: 1000
                minLength: 1
                type: string
              to:
                description: to is the restore point of an Object hold.
                properties:
                  revision:
                    description: revision is the number N of the fleet's revision
                      rN.
                    format: int64
                    minimum: 1
                    type: integer
                  time:
                    description: time is the time at which the objects were as they
                      should be served.
                    format: date-time
                    type: string
                type: object
                x-kubernetes-validations:
                - message: one of revision and time
                  rule: has(self.revision) != has(self.time)
              until:
                description: until is the time at which the hold ends at the latest.
                format: date-time
                type: string
            required:
            - kind
            - reason
            type: object
            x-kubernetes-validations:
            - message: an Object hold must name objects
              rule: self.kind != 'Object' || (has(self.objects) && size(self.objects)
                > 0)
            - message: a Freeze cannot name objects or a restore point
              rule: self.kind != 'Freeze' || !(has(self.objects) || has(self.to))
            - message: an Object hold needs to.revision or to.time
              rule: self.kind != 'Object' || has(self.to)
          status:
            description: status is the state of the hold, written by Chancery.
            properties:
              conditions:
                description: conditions are Accepted and Active.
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
              hold:
                description: hold is the id of the hold, as in chancery hold ls.
                type: string
              observedGeneration:
                description: observedGeneration is the generation of the spec that
                  the status describes.
                format: int64
                type: integer
              state:
                description: state summarises the conditions in one word.
                enum:
                - Pending
                - Active
                - Released
                - Refused
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
