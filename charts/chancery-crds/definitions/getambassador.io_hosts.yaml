# Made by go generate from api/getambassador.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: hosts.getambassador.io
spec:
  group: getambassador.io
  names:
    categories:
    - ambassador-crds
    kind: Host
    listKind: HostList
    plural: hosts
    singular: host
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.hostname
      name: Hostname
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.phaseCompleted
      name: Phase Completed
      type: string
    - jsonPath: .status.phasePending
      name: Phase Pending
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v3alpha1
    schema:
      openAPIV3Schema:
        description: Host is a name by which clients reach the gateway, with its certificate
          and its policy for insecure requests.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: HostSpec is what a Host asks for. An empty Hostname means
              "*".
            properties:
              acmeProvider:
                description: 'ACMEProvider says who issues a Host''s certificate.
                  Neither Emissary nor we speak ACME: only PrivateKeySecret is looked
                  at.'
                properties:
                  authority:
                    type: string
                  email:
                    type: string
                  privateKeySecret:
                    description: LocalReference names an object in the referring object's
                      namespace.
                    properties:
                      name:
                        type: string
                    type: object
                  registration:
                    type: string
                type: object
              ambassador_id:
                items:
                  type: string
                type: array
              hostname:
                type: string
              mappingSelector:
                description: LabelSelector selects objects by their labels, as in
                  Kubernetes. All requirements must hold.
                properties:
                  matchExpressions:
                    items:
                      description: 'LabelSelectorRequirement relates a label key to
                        values by an operator: In, NotIn, Exists or DoesNotExist.'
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
              previewUrl:
                description: PreviewURL is accepted and has no effect.
                properties:
                  enabled:
                    type: boolean
                  type:
                    enum:
                    - Path
                    type: string
                type: object
              requestPolicy:
                description: RequestPolicy says what a Host does with requests by
                  how they arrive.
                properties:
                  insecure:
                    description: InsecurePolicy says what a Host does with insecure
                      requests. An empty Action means Redirect.
                    properties:
                      action:
                        enum:
                        - Redirect
                        - Reject
                        - Route
                        type: string
                      additionalPort:
                        type: integer
                    type: object
                type: object
              selector:
                description: LabelSelector selects objects by their labels, as in
                  Kubernetes. All requirements must hold.
                properties:
                  matchExpressions:
                    items:
                      description: 'LabelSelectorRequirement relates a label key to
                        values by an operator: In, NotIn, Exists or DoesNotExist.'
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
              tls:
                description: HostTLS holds a Host's TLS settings inline; the fields
                  are those of TLSContextSpec.
                properties:
                  alpn_protocols:
                    type: string
                  ca_secret:
                    type: string
                  cacert_chain_file:
                    type: string
                  cert_chain_file:
                    type: string
                  cert_required:
                    type: boolean
                  cipher_suites:
                    items:
                      type: string
                    type: array
                  crl_secret:
                    type: string
                  ecdh_curves:
                    items:
                      type: string
                    type: array
                  max_tls_version:
                    type: string
                  min_tls_version:
                    type: string
                  private_key_file:
                    type: string
                  redirect_cleartext_from:
                    type: integer
                  sni:
                    type: string
                type: object
              tlsContext:
                description: LocalReference names an object in the referring object's
                  namespace.
                properties:
                  name:
                    type: string
                type: object
              tlsSecret:
                description: SecretReference names a Secret; an empty Namespace is
                  the referring object's.
                properties:
                  name:
                    type: string
                  namespace:
                    type: string
                type: object
            type: object
          status:
            properties:
              errorBackoff:
                type: string
              errorReason:
                type: string
              errorTimestamp:
                format: date-time
                type: string
              phaseCompleted:
                enum:
                - NA
                - DefaultsFilled
                - ACMEUserPrivateKeyCreated
                - ACMEUserRegistered
                - ACMECertificateChallenge
                type: string
              phasePending:
                enum:
                - NA
                - DefaultsFilled
                - ACMEUserPrivateKeyCreated
                - ACMEUserRegistered
                - ACMECertificateChallenge
                type: string
              state:
                enum:
                - Initial
                - Pending
                - Ready
                - Error
                type: string
              tlsCertificateSource:
                enum:
                - Unknown
                - None
                - Other
                - ACME
                type: string
            type: object
        type: object
    served: true
    storage: true
    subresources:
      status: {}
