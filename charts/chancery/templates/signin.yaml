{{- if include "chancery.signIn" . }}
{{- $part := list . "sign-in" }}
{{- $name := include "chancery.name" $part }}
{{- $metadata := include "chancery.clusterMetadata" $part -}}
# People use the command line with their kubeconfig; see docs/reference/permissions.md. The API server's proxy leads here.
apiVersion: v1
kind: Service
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  selector: {{ include "chancery.selector" (list . "collector") | fromYaml | toJson }}
  ports: [{name: https, port: 443, targetPort: sign-in}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
rules:
- apiGroups: [""]
  resources: [services/proxy]
  resourceNames: ["https:{{ $name }}:https"]
  verbs: [get, create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: {{ toJson .Values.collector.signIn.subjects }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- $metadata | nindent 2 }}
rules:
# The API server records in a request who made it. No certificate is issued.
- apiGroups: [certificates.k8s.io]
  resources: [certificatesigningrequests]
  verbs: [create]
# This allows nothing. It tells the command line where the Service is.
- apiGroups: [chancery.dev]
  resources: [installs]
  resourceNames: [{{ .Release.Namespace }}/{{ $name }}]
  verbs: [find]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ (fromYaml $metadata).name }}}
subjects: {{ toJson .Values.collector.signIn.subjects }}
---
# RBAC cannot limit "create" to one signer, so this policy does. Whoever requests a real certificate must be able
# to read it, and is not affected.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{- $metadata | nindent 2 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - {apiGroups: [certificates.k8s.io], apiVersions: ["*"], resources: [certificatesigningrequests], operations: [CREATE], scope: "*"}
  variables:
  - {name: signIn, expression: "object.spec.signerName == 'chancery.dev/sign-in'"}
  validations:
  - expression: >-
      variables.signIn ||
      authorizer.group('certificates.k8s.io').resource('certificatesigningrequests').name(object.metadata.name).check('get').allowed() ||
      authorizer.group('certificates.k8s.io').resource('certificatesigningrequests').check('list').allowed()
    message: to request a certificate, you also need the permission to get CertificateSigningRequests
    reason: Forbidden
  - expression: >-
      !variables.signIn || size(object.spec.request) <= 1024 && !has(object.metadata.finalizers) &&
      !has(object.metadata.annotations) && !has(object.metadata.labels) && !has(object.metadata.ownerReferences)
    message: a request for signing in to Chancery must be small, and have no metadata but its name
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{- $metadata | nindent 2 }}
spec: {policyName: {{ (fromYaml $metadata).name }}, validationActions: [Deny]}
{{- if eq .Values.mode "hub" }}
{{- range $role, $verb := dict "operator" "operate" "viewer" "view" }}
---
# Bind this with a ClusterRoleBinding to let somebody {{ $verb }} the whole install. cluster-admin includes it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "chancery.clusterMetadata" (list $ $role) | nindent 2 }}
rules: [{apiGroups: [chancery.dev], resources: [installs], verbs: [{{ $verb }}]}]
{{- end }}
{{- end }}
{{- end }}
