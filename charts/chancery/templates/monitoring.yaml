{{- $part := list . "monitoring" -}}
{{- $monitoring := .Values.monitoring -}}
{{- if $monitoring.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
    {{- include "chancery.fields" $monitoring.labels | indent 4 }}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: chancery, app.kubernetes.io/instance: {{ .Release.Name }}}}
  podMetricsEndpoints:
  - {port: metrics}
  - {port: nats-metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "chancery.metadata" (list . "envoy") | nindent 2 }}
    {{- include "chancery.fields" $monitoring.labels | indent 4 }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: chancery, app.kubernetes.io/instance: {{ .Release.Name }}}
    matchExpressions:
    - {key: app.kubernetes.io/component, operator: In, values: [edge{{ range $id, $_ := .Values.extraFleets }}, {{ $id }}-edge{{ end }}]}
  podMetricsEndpoints:
  - {port: metrics, path: /envoy}
{{- end }}
{{- if $monitoring.serviceMonitor.enabled }}
{{- if $monitoring.podMonitor.enabled }}{{ fail "monitoring.podMonitor and monitoring.serviceMonitor scrape the same: choose one" }}{{ end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: chancery, app.kubernetes.io/instance: {{ .Release.Name }}}
  ports:
  - {name: metrics, port: 19001, targetPort: metrics}
  - {name: nats-metrics, port: 19002, targetPort: nats-metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
    {{- include "chancery.fields" $monitoring.labels | indent 4 }}
spec:
  selector: {matchLabels: {{ include "chancery.selector" $part | fromYaml | toJson }}}
  endpoints:
  - {port: metrics}
  - {port: nats-metrics}
  - port: metrics
    path: /envoy
    relabelings:
    - {action: keep, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], regex: "(.+-)?edge"}
    - {action: replace, targetLabel: job, replacement: {{ include "chancery.name" (list . "envoy") }}}
{{- end }}
{{- if $monitoring.rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
    {{- include "chancery.fields" $monitoring.labels | indent 4 }}
spec:
  {{- .Files.Get "files/rules.yaml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "chancery.metadata" $part | nindent 2 }}
    grafana_dashboard: "1"
data:
  chancery.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
