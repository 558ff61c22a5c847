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
  - name: v1alpha1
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
              pause:
                description: |-
                  pause is how long one cluster has a change to a shared namespace before the next gets it. The
                  default is 5s. With 0s all get it at once.
                type: string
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
        required:
        - spec
        type: object
    served: true
    storage: true
