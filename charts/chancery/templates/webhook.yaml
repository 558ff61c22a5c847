{{- if .Values.collector.webhook.enabled }}
{{- $part := list . "webhook" -}}
apiVersion: v1
kind: Service
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  selector: {{ include "chancery.selector" (list . "collector") | fromYaml | toJson }}
  ports: [{name: webhook, port: 443, targetPort: webhook}]
---
# Tells the collectors who asks for a change. It refuses nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ include "chancery.webhook" . }}
  {{- include "chancery.labels" $part | nindent 2 }}
webhooks:
- name: who.chancery.dev
  admissionReviewVersions: [v1]
  # The collectors add the path and the certificate.
  clientConfig: {service: {name: {{ include "chancery.name" $part }}, namespace: {{ .Release.Namespace }}}}
  failurePolicy: Ignore
  timeoutSeconds: 1
  sideEffects: None
  namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]}]}
  rules:
  {{- range $group, $resources := dict "getambassador.io" (list "*") "gateway.networking.k8s.io" (list "*") "networking.k8s.io" (list "ingresses" "ingressclasses") "chancery.dev" (list "holds") }}
  - {apiGroups: [{{ $group }}], apiVersions: ["*"], resources: {{ toJson $resources }}, operations: [CREATE, UPDATE, DELETE], scope: "*"}
  {{- end }}
{{- end }}
