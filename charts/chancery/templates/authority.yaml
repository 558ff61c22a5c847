{{- if eq .Values.mode "hub" }}
{{- $part := list . "authority" }}
{{- $source := include "chancery.name" (list . "ca") -}}
# Issues the certificates of all parts into Secrets, and renews them.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  replicas: 1
  selector: {matchLabels: {{ include "chancery.selector" $part | fromYaml | toJson }}}
  template:
    metadata: {{- include "chancery.podMetadata" $part | nindent 6 }}
    spec:
      {{- include "chancery.pod" . | nindent 6 }}
      {{- include "chancery.placement" $part | nindent 6 }}
      serviceAccountName: {{ include "chancery.name" $part }}
      containers:
      - name: authority
        {{- include "chancery.container" . | nindent 8 }}
        args:
        - authority
        - --data=/data
        - --secret={{ include "chancery.name" $part }}
        - --issue=hub/hub={{ include "chancery.name" (list . "hub") }}
        - --issue=nats/nats={{ include "chancery.name" (list . "nats") }}
        - --issue=collector/{{ .Values.cluster }}={{ include "chancery.name" (list . "collector") }}
        - --issue=edge/{{ .Values.cluster }}={{ include "chancery.name" (list . "edge") }}
        {{- range $id, $_ := .Values.extraFleets }}
        {{- range list "collector" "edge" }}
        - --issue={{ . }}/{{ $.Values.cluster }}--{{ $id }}={{ include "chancery.name" (list $ (print $id "-" .)) }}
        {{- end }}
        {{- end }}
        - --issue=operator/admin={{ include "chancery.name" (list . "operator") }}
        - --server=https://{{ include "chancery.name" (list . "hub") }}.{{ .Release.Namespace }}.svc:7443
        {{- if .Values.authority.certManager.issuerRef }}
        - --from-secret={{ $source }}
        {{- end }}
        - --lifetime={{ .Values.authority.lifetime }}
        - --probes=:8081
        - --metrics=:19001
        ports: [{name: metrics, containerPort: 19001}]
        {{- include "chancery.probes" 8081 | nindent 8 }}
        resources: {{ toJson .Values.authority.resources }}
        volumeMounts: [{name: data, mountPath: /data}]
      volumes:
      - {name: data, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
rules:
- apiGroups: [""]
  resources: [secrets]
  resourceNames:
  {{- range list "authority" "hub" "nats" "collector" "edge" "operator" }}
  - {{ include "chancery.name" (list $ .) }}
  {{- end }}
  {{- range $id, $_ := .Values.extraFleets }}
  - {{ include "chancery.name" (list $ (print $id "-collector")) }}
  - {{ include "chancery.name" (list $ (print $id "-edge")) }}
  {{- end }}
  verbs: [get, update]
- apiGroups: [""] # a name cannot restrict create
  resources: [secrets]
  verbs: [create]
{{- with .Values.authority.certManager.issuerRef }}
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [{{ $source }}]
  verbs: [get]
---
{{- $install := printf "%s/%s/%s" $.Values.cluster $.Release.Namespace $.Release.Name | sha256sum | trunc 16 }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "chancery.metadata" (list $ "ca") | nindent 2 }}
spec:
  issuerRef: {{ toJson . }}
  secretName: {{ $source }}
  isCA: true
  commonName: chancery {{ $install }}
  subject: {organizations: [{{ quote $install }}]}
  duration: {{ $.Values.authority.certManager.duration }}
  # Members know the hub by this key.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
{{- end }}
---
{{ include "chancery.binding" (append $part "Role") }}
{{- end }}
