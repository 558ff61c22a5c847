{{- /* The ports at which a part may be reached. The hub's policy is in hub.yaml. */}}
{{- if .Values.networkPolicy.enabled }}
{{- $metrics := list (dict "port" "metrics") }}
{{- $open := dict "edge" $metrics "collector" $metrics (ternary "authority" "join" (eq .Values.mode "hub")) $metrics }}
{{- if .Values.extraFleet }}{{ $_ := unset $open "authority" }}{{ end }}
{{- range .Values.edge.service.ports }}
{{- $_ := set $open "edge" (append $open.edge (dict "port" .targetPort "protocol" (.protocol | default "TCP"))) }}
{{- end }}
{{- if .Values.gatewayServices.enabled }}
{{- range list "TCP" "UDP" }}
{{- $_ := set $open "edge" (append $open.edge (dict "port" 20000 "endPort" 32767 "protocol" .)) }}
{{- end }}
{{- end }}
{{- if .Values.edge.gateway.enabled }}
{{- $_ := set $open "edge" (append $open.edge (dict "port" 7444)) }}
{{- end }}
{{- if .Values.collector.webhook.enabled }}
{{- $_ := set $open "collector" (append $metrics (dict "port" "webhook")) }}
{{- end }}
{{- if include "chancery.signIn" . }}
{{- $_ := set $open "collector" (append $open.collector (dict "port" "sign-in")) }}
{{- end }}
{{- range $name, $ports := $open }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "chancery.metadata" (list $ $name) | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ include "chancery.selector" (list $ $name) | fromYaml | toJson }}}
  policyTypes: [Ingress]
  ingress: [{ports: {{ toJson $ports }}}]
{{- end }}
{{- end }}
