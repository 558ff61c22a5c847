{{- /* If Gateway API is defined later, the collector creates the class. */}}
{{- if and .Values.gatewayClass.enabled (.Capabilities.APIVersions.Has "gateway.networking.k8s.io/v1/GatewayClass") }}
{{- $controller := "chancery.dev/gateway-controller" }}
{{- $id := include "chancery.ambassadorID" . }}
{{- $name := include "chancery.className" (list . .Values.gatewayClass.name) }}
{{- $existing := lookup "gateway.networking.k8s.io/v1" "GatewayClass" "" $name }}
{{- $annotations := dig "metadata" "annotations" dict $existing }}
{{- $release := list (get $annotations "meta.helm.sh/release-namespace") (get $annotations "meta.helm.sh/release-name") }}
{{- if or (not $existing) (deepEqual $release (list .Release.Namespace .Release.Name)) }}
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: {{ $name }}
  {{- include "chancery.labels" (list . "edge") | nindent 2 }}
  annotations:
    getambassador.io/ambassador-id: {{ quote $id }}
spec: {controllerName: {{ $controller }}}
{{- else if or (ne $existing.spec.controllerName $controller) (ne $id (get $annotations "getambassador.io/ambassador-id" | default "default")) }}
{{- fail (printf "GatewayClass %s exists and is for another controller or installation: set gatewayClass.name, or gatewayClass.enabled=false" $name) }}
{{- end }}
{{- end }}
