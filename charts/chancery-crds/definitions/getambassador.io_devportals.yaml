# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: devportals.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: DevPortal
    listKind: DevPortalList
    plural: devportals
    singular: devportal
  scope: Namespaced
  versions:
  - name: v3alpha1
    schema:
      openAPIV3Schema:
        description: DevPortal is accepted and kept, and has no effect.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: DevPortalSpec is what a DevPortal would show, and how.
            properties:
              ambassador_id:
                items:
                  type: string
                type: array
              content:
                description: DevPortalContent names the Git repository of the portal's
                  pages.
                properties:
                  branch:
                    type: string
                  dir:
                    type: string
                  url:
                    type: string
                type: object
              default:
                type: boolean
              docs:
                items:
                  description: DevPortalDocs names one service's documentation.
                  properties:
                    service:
                      type: string
                    timeout_ms:
                      type: integer
                    url:
                      type: string
                  type: object
                type: array
              naming_scheme:
                enum:
                - namespace.name
                - name.prefix
                type: string
              preserve_servers:
                type: boolean
              search:
                description: DevPortalSearch configures the portal's search.
                properties:
                  enabled:
                    type: boolean
                  type:
                    enum:
                    - title-only
                    - all-content
                    type: string
                type: object
              selector:
                description: DevPortalSelector chooses the Mappings that the portal
                  shows.
                properties:
                  matchLabels:
                    additionalProperties:
                      type: string
                    type: object
                  matchNamespaces:
                    items:
                      type: string
                    type: array
                type: object
            type: object
        type: object
    served: true
    storage: true
