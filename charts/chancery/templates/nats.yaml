{{- /* A single hub has NATS in its pod. With three, NATS is a cluster of its own, behind the same Service. */}}
{{- define "chancery.natsContainer" -}}
- name: nats
  {{- include "chancery.container" . | nindent 2 }}
  args:
  - nats
  - --credentials=/credentials
  {{- range .Values.revoked }}
  - --revoke={{ . }}
  {{- end }}
  - --listen=:4222
  {{- with include "chancery.natsServers" . }}
  - --route-listen=:6222
  {{- range splitList " " . }}
  - --route=nats://{{ . }}:6222
  {{- end }}
  {{- end }}
  - --probes=:8082
  - --metrics=:19002
  ports: [{name: nats, containerPort: 4222}, {name: nats-routes, containerPort: 6222}, {name: nats-metrics, containerPort: 19002}]
  {{- include "chancery.probes" 8082 | nindent 2 }}
  resources: {{ toJson .Values.hub.nats.resources }}
  volumeMounts: [{name: nats, mountPath: /credentials, readOnly: true}]
{{- end }}

{{- /* The DNS names of the cluster's servers, separated by spaces. Empty if the chart runs no cluster. */}}
{{- define "chancery.natsServers" -}}
{{- $name := include "chancery.name" (list . "nats") }}
{{- $servers := list }}
{{- if and (gt (int .Values.hub.replicas) 1) (not .Values.nats.url) }}
{{- range until (int .Values.hub.replicas) }}
{{- $servers = append $servers (printf "%s-%d.%s.%s.svc" $name . $name $.Release.Namespace) }}
{{- end }}
{{- end }}
{{- join " " $servers }}
{{- end }}

{{- if and (eq .Values.mode "hub") (include "chancery.natsServers" .) }}
{{- $part := list . "nats" }}
{{- $selector := include "chancery.selector" $part | fromYaml | toJson }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  replicas: {{ .Values.hub.replicas }}
  serviceName: {{ include "chancery.name" $part }}
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $selector }}}
  template:
    metadata:
      labels:
        {{- include "chancery.selector" $part | nindent 8 }}
        chancery.dev/service: hub
    spec:
      {{- include "chancery.pod" . | nindent 6 }}
      {{- include "chancery.placement" $part | nindent 6 }}
      {{- include "chancery.fields" (pick .Values.hub "nodeSelector" "tolerations" "priorityClassName") | indent 6 }}
      automountServiceAccountToken: false
      containers:
      {{- include "chancery.natsContainer" . | nindent 6 }}
      volumes:
      - {name: nats, secret: {secretName: {{ include "chancery.name" $part }}, defaultMode: 0440}}
---
apiVersion: v1
kind: Service
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  clusterIP: None
  selector: {{ $selector }}
  publishNotReadyAddresses: true
  ports: [{name: nats, port: 4222}, {name: nats-routes, port: 6222}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $selector }}}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $selector }}}
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: nats}]
    {{- if eq .Values.hub.service.type "ClusterIP" }}
    from: [{podSelector: {matchLabels: {app.kubernetes.io/name: chancery, app.kubernetes.io/instance: {{ .Release.Name }}}}}]
    {{- end }}
  - ports: [{port: nats-routes}]
    from: [{podSelector: {matchLabels: {{ $selector }}}}]
  - ports: [{port: nats-metrics}]
{{- end }}
{{- end }}
