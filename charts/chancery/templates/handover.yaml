{{- $hub := include "chancery.name" (list . "hub") }}
{{- if and (eq .Values.mode "hub") .Release.IsUpgrade }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $hub | dig "spec" "replicas" 0 }}
{{- if gt (int $running) (int .Values.hub.replicas) }}
{{- $part := list . "handover" -}}
# Before replicas are removed, the one that stays gets all their records.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "chancery.metadata" $part | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 2
  template:
    metadata: {labels: {{ include "chancery.selector" $part | fromYaml | toJson }}}
    spec:
      {{- include "chancery.pod" . | nindent 6 }}
      tolerations: {{ toJson .Values.hub.tolerations }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
      - name: handover
        {{- include "chancery.container" . | nindent 8 }}
        args:
        - hub
        - handover
        - {{ $hub }}-0
        - --client=/operator/client.yaml
        - --server=https://{{ $hub }}-0.{{ .Release.Namespace }}.svc:7443
        resources: {{ toJson .Values.authority.resources }}
        volumeMounts: [{name: operator, mountPath: /operator, readOnly: true}]
      volumes:
      - {name: operator, secret: {secretName: {{ include "chancery.name" (list . "operator") }}, defaultMode: 0440}}
{{- end }}
{{- end }}
