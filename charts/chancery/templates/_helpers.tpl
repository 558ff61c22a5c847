{{/* The name of a part: (list . "edge"). */}}
{{- define "chancery.name" -}}
{{- $top := index . 0 -}}
{{- $base := ternary $top.Release.Name (printf "%s-chancery" $top.Release.Name) (contains "chancery" $top.Release.Name) -}}
{{ $base | trunc 40 | trimSuffix "-" }}-{{ include "chancery.component" . }}
{{- end }}

{{/* A part, with the ambassador id of its further fleet: see extrafleets.yaml. All fleets have the same hub. */}}
{{- define "chancery.component" -}}
{{- $id := (index . 0).Values.extraFleet -}}
{{ if and $id (ne (index . 1) "hub") }}{{ $id }}-{{ end }}{{ index . 1 }}
{{- end }}

{{- define "chancery.selector" -}}
app.kubernetes.io/name: chancery
app.kubernetes.io/instance: {{ (index . 0).Release.Name }}
app.kubernetes.io/component: {{ include "chancery.component" . }}
{{- end }}

{{- define "chancery.metadata" -}}
name: {{ include "chancery.name" . }}
{{ include "chancery.labels" . }}
{{- end }}

{{/* The same for an object outside of namespaces, where a release of the same name may have one too. */}}
{{- define "chancery.clusterMetadata" -}}
name: {{ include "chancery.name" . }}.{{ (index . 0).Release.Namespace }}
{{ include "chancery.labels" . }}
{{- end }}

{{/* The same for the pods of a part. */}}
{{- define "chancery.podMetadata" -}}
{{- $values := index (index . 0).Values (index . 1) -}}
labels: {{ merge (include "chancery.selector" . | fromYaml) ($values.podLabels | default dict) | toJson }}
{{- $annotations := deepCopy ($values.podAnnotations | default dict) }}
{{- /* An edge keeps a Secret that it can no longer read, so it is replaced when its rights change. */}}
{{- with $values.secretNamespaces }}{{ $_ := set $annotations "chancery.dev/secret-namespaces" (join "," .) }}{{ end }}
{{- with $annotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Further items of a list. */}}
{{- define "chancery.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The DNS name of the webhook, and the name of its configuration. */}}
{{- define "chancery.webhook" -}}
{{ include "chancery.name" (list . "webhook") }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "chancery.labels" -}}
labels:
  {{- include "chancery.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ (index . 0).Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ (index . 0).Release.Service }}
{{- end }}

{{- define "chancery.image" -}}
{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag }}{{ end }}
{{- end }}

{{/* What every container of chancery has. */}}
{{- define "chancery.container" -}}
image: {{ include "chancery.image" (merge (dict "tag" (.Values.image.tag | default .Chart.AppVersion)) .Values.image) }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "chancery.confined" . }}
{{- end }}

{{- define "chancery.envoy" -}}
image: {{ include "chancery.image" .Values.envoy }}
imagePullPolicy: {{ .Values.envoy.pullPolicy }}
{{ include "chancery.confined" . }}
{{- end }}

{{- define "chancery.confined" -}}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/* What every pod has. */}}
{{- define "chancery.pod" -}}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
{{- end }}

{{/* Where the pods of a part run: (list . "edge"). */}}
{{- define "chancery.placement" -}}
{{- $values := index (index . 0).Values (index . 1) -}}
{{- if not $values.topologySpreadConstraints -}}
topologySpreadConstraints:
{{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
- {maxSkew: 1, topologyKey: {{ . }}, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {{ include "chancery.selector" $ | fromYaml | toJson }}}}
{{- end }}
{{- end }}
{{- include "chancery.fields" (pick $values "nodeSelector" "tolerations" "affinity" "priorityClassName" "topologySpreadConstraints") }}
{{- end }}

{{/* The fields of a map that are not empty. */}}
{{- define "chancery.fields" -}}
{{- range $name, $value := . }}
{{- if $value }}
{{ $name }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* A start may have to read and verify what is on disk. */}}
{{- define "chancery.probes" -}}
startupProbe: {httpGet: {path: /livez, port: {{ . }}}, periodSeconds: 1, failureThreshold: 900}
livenessProbe: {httpGet: {path: /livez, port: {{ . }}}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
readinessProbe: {httpGet: {path: /readyz, port: {{ . }}}, periodSeconds: 2, timeoutSeconds: 3}
{{- end }}

{{/* The parts bind a role: (list . "edge" "ClusterRole"). */}}
{{- define "chancery.binding" -}}
{{- $top := index . 0 }}{{ $kind := index . 2 }}
{{- $metadata := include (ternary "chancery.metadata" "chancery.clusterMetadata" (eq $kind "Role")) . -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata: {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ (fromYaml $metadata).name }}}
subjects:
- {kind: ServiceAccount, name: {{ include "chancery.name" . }}, namespace: {{ $top.Release.Namespace }}}
{{- end }}

{{/* Where the parts reach the hub and NATS. */}}
{{- define "chancery.hub" -}}
{{- if eq .Values.mode "member" -}}
{{ required "a member needs hub.url, where the hub is reached" .Values.hub.url }}
{{- else -}}
https://{{ include "chancery.name" (list . "hub") }}.{{ .Release.Namespace }}.svc:7443
{{- end }}
{{- end }}

{{- define "chancery.nats" -}}
{{- $host := include "chancery.hub" . | trimPrefix "https://" | regexFind "^(\\[.*?\\]|[^:]+)" -}}
{{ .Values.nats.url | default (printf "tls://%s:4222" $host) }}
{{- end }}

{{/* The proxy of a member, which is not for the cluster itself. */}}
{{- define "chancery.proxy" -}}
{{- if .Values.httpsProxy }}
- {name: HTTPS_PROXY, value: {{ quote .Values.httpsProxy }}}
- {name: NO_PROXY, value: {{ printf "$(KUBERNETES_SERVICE_HOST),.svc,.cluster.local,%s" .Values.noProxy | trimSuffix "," | quote }}}
{{- end }}
{{- end }}

{{- define "chancery.ambassadorID" -}}
{{- $id := .Values.listeners.ambassadorID }}
{{- range .Values.hub.args }}
{{- if hasPrefix "--ambassador-id=" . }}{{ $id = trimPrefix "--ambassador-id=" . }}{{ end }}
{{- end }}
{{- $id }}
{{- end }}

{{/* The name of the IngressClass or the GatewayClass: (list . "the name in the values"). */}}
{{- define "chancery.className" -}}
{{- $id := include "chancery.ambassadorID" (index . 0) }}
{{- $ownName := printf "chancery-%s" (regexReplaceAll "[^a-z0-9]+" (lower $id) "-") | trimSuffix "-" }}
{{- index . 1 | default (ternary "chancery" $ownName (eq $id "default")) }}
{{- end }}

{{/* "true" if these collectors let people sign in. Those of the first fleet do so for all fleets of the cluster. */}}
{{- define "chancery.signIn" -}}
{{ if and .Values.collector.signIn.enabled (not .Values.extraFleet) }}true{{ end }}
{{- end }}
