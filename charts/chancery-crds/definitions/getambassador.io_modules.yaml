# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: modules.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: Module
    listKind: ModuleList
    plural: modules
    singular: module
  scope: Namespaced
  versions:
  - name: v3alpha1
    schema:
      openAPIV3Schema:
        description: 'Module holds settings of the whole installation. Its name says
          which: only "ambassador" and the legacy "tls" mean anything.'
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: ModuleSpec is what a Module asks for. The published schema
              does not type Config; its values are nil, bool, string, int64, float64,
              any and mapstringany.
            properties:
              ambassador_id:
                items:
                  type: string
                type: array
              config:
                type: object
                x-kubernetes-preserve-unknown-fields: true
            required:
            - config
            type: object
        type: object
    served: true
    storage: true
