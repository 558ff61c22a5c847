---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: fleets.chancery.dev
spec:
  group: chancery.dev
  names:
    categories:
    - chancery
    kind: Fleet
    listKind: FleetList
    plural: fleets
    singular: fleet
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.message
      name: Message
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          Fleet names clusters whose edges serve the objects of all of them. It has an effect only in the
          hub's home namespace.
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
            description: spec describes the fleet.
            properties:
              ambassadorID:
                description: |-
                  ambassadorID selects resources by their ambassador_id, and Ingresses by that of their class. The
                  default is the hub's.
                maxLength: 253
                type: string
              clusterSelector:
                description: clusterSelector adds the clusters whose ClusterProfiles
                  in the Fleet's namespace match.
                properties:
                  matchExpressions:
                    description: matchExpressions is a list of label selector requirements.
                      The requirements are ANDed.
                    items:
                      description: |-
                        A label selector requirement is a selector that contains values, a key, and an operator that
                        relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies
                            to.
                          type: string
                        operator:
                          description: |-
                            operator represents a key's relationship to a set of values.
                            Valid operators are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: |-
                            values is an array of string values. If the operator is In or NotIn,
                            the values array must be non-empty. If the operator is Exists or DoesNotExist,
                            the values array must be empty. This array is replaced during a strategic
                            merge patch.
                          items:
                            type: string
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: |-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                      map is equivalent to an element of matchExpressions, whose key field is "key", the
                      operator is "In", and the values array contains only "value". The requirements are ANDed.
                    type: object
                type: object
                x-kubernetes-map-type: atomic
              clusters:
                description: |-
                  clusters lists the members in the order in which they get changes to shared namespaces. A
                  cluster must be named before it joins.
                items:
                  description: FleetCluster is a member of a fleet.
                  properties:
                    gateway:
                      description: gateway is the host:port at which other networks
                        reach the gateway of the cluster's edges.
                      maxLength: 260
                      type: string
                    name:
                      description: name is the name of the cluster.
                      maxLength: 63
                      type: string
                    network:
                      description: |-
                        network names the network of the cluster's pods. Clusters with the same value reach each
                        other's pods directly.
                      maxLength: 63
                      type: string
                    weight:
                      description: |-
                        weight is the cluster's share of the requests for Services that several clusters have. A
                        cluster without one stands by. If none has one, each edge prefers its own cluster.
                      format: int32
                      maximum: 1000
                      minimum: 0
                      type: integer
                  required:
                  - name
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              maxRoutes:
                description: maxRoutes replaces the hub's --max-routes for this fleet.
                format: int32
                minimum: 0
                type: integer
              namespaceQuota:
                description: namespaceQuota replaces the hub's --namespace-quota for
                  this fleet.
                format: int32
                minimum: 0
                type: integer
              namespaces:
                description: |-
                  namespaces limits the fleet to the resources of these namespaces and of the platform's. The default
                  is all. Routes may still refer to Services elsewhere.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: set
              pause:
                description: |-
                  pause is how long one cluster has a change to a shared namespace before the next gets it. The
                  default is 5s. With 0s all get it at once.
                type: string
              rollout:
                description: rollout says how all changes reach the edges. It replaces
                  pause.
                properties:
                  minRequests:
                    description: |-
                      minRequests is how many requests with and without a change are needed to judge it. The default
                      is 100.
                    format: int32
                    minimum: 1
                    type: integer
                  onNoData:
                    description: onNoData says what happens while a gate has too little
                      data. The default is proceedAfter.
                    enum:
                    - wait
                    - synthetic
                    - proceedAfter
                    type: string
                  proceedAfter:
                    description: proceedAfter is how long a ring waits for data. The
                      default is its soak.
                    type: string
                  prometheus:
                    description: prometheus is the URL of the server that answers
                      the queries.
                    type: string
                  queries:
                    description: queries are evaluated when a ring has soaked.
                    items:
                      description: Query is a gate in PromQL.
                      properties:
                        expr:
                          description: |-
                            expr must return 1 for each series if the change is good, as a comparison with "bool" does.
                            $ring stands for the name of the ring.
                          maxLength: 2000
                          type: string
                        name:
                          description: name is the name of the gate.
                          maxLength: 63
                          type: string
                      required:
                      - expr
                      - name
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  quorum:
                    description: quorum is the percentage of a ring's edges that must
                      serve a change. The default is 80.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                  rings:
                    description: |-
                      rings get a change one after the other, and then all other edges do. An edge belongs to the
                      first ring that selects it. Without rings, all edges get changes at once.
                    items:
                      description: Ring is a part of a fleet's edges. It needs labels,
                        a share, or both.
                      properties:
                        approval:
                          description: approval keeps a change in this ring until
                            an operator promotes it.
                          type: boolean
                        labels:
                          additionalProperties:
                            type: string
                          description: |-
                            labels selects the edges that have all of these. Each edge has the label "cluster", and those
                            that it was started with.
                          type: object
                        name:
                          description: name is the name of the ring.
                          maxLength: 63
                          type: string
                        share:
                          description: |-
                            share is about the percentage of those edges that has the change after this ring, including
                            earlier rings. The ring has at least one edge.
                          format: int32
                          maximum: 100
                          minimum: 1
                          type: integer
                        soak:
                          description: soak replaces that of the rollout.
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 7
                    type: array
                    x-kubernetes-list-type: atomic
                  soak:
                    description: soak is how long a ring serves a change before the
                      next gets it. The default is 30s.
                    type: string
                  synthetic:
                    description: |-
                      synthetic lists the URLs that each edge requests of its own Envoy during a rollout, if onNoData
                      is synthetic. Their ports are those of Gateways or Listeners.
                    items:
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  tolerance:
                    description: tolerance is the share of requests that a change
                      may make fail with a 5xx. The default is "1%".
                    pattern: ^[0-9]{1,2}(\.[0-9]+)?%$
                    type: string
                required:
                - rings
                type: object
              sharedNamespaceSelector:
                description: sharedNamespaceSelector shares the namespaces whose labels
                  match in every member that has them.
                properties:
                  matchExpressions:
                    description: matchExpressions is a list of label selector requirements.
                      The requirements are ANDed.
                    items:
                      description: |-
                        A label selector requirement is a selector that contains values, a key, and an operator that
                        relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies
                            to.
                          type: string
                        operator:
                          description: |-
                            operator represents a key's relationship to a set of values.
                            Valid operators are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: |-
                            values is an array of string values. If the operator is In or NotIn,
                            the values array must be non-empty. If the operator is Exists or DoesNotExist,
                            the values array must be empty. This array is replaced during a strategic
                            merge patch.
                          items:
                            type: string
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: |-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                      map is equivalent to an element of matchExpressions, whose key field is "key", the
                      operator is "In", and the values array contains only "value". The requirements are ANDed.
                    type: object
                type: object
                x-kubernetes-map-type: atomic
              sharedNamespaces:
                description: |-
                  sharedNamespaces belong to the same team in all members. Services of the same name there are
                  one upstream.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: set
              slowStart:
                description: |-
                  slowStart is how long a cluster that had no endpoints takes to get its full share again. The
                  default is 30s.
                type: string
            type: object
          status:
            description: status says whether the fleet's edges serve these settings.
            properties:
              message:
                description: message says why the state is not Ready, or has a warning.
                type: string
              observedGeneration:
                description: observedGeneration is the generation of the spec that
                  the status describes.
                format: int64
                type: integer
              state:
                description: state is Ready when every ring serves the settings.
                enum:
                - Ready
                - Pending
                - Error
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
