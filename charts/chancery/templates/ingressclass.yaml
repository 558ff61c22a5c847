{{- if .Values.ingressClass.enabled }}
{{- $controller := "chancery.dev/ingress-controller" }}
{{- $id := include "chancery.ambassadorID" . }}
{{- $name := include "chancery.className" (list . .Values.ingressClass.name) }}
{{- $existing := lookup "networking.k8s.io/v1" "IngressClass" "" $name }}
{{- $annotations := dig "metadata" "annotations" dict $existing }}
{{- $release := list (get $annotations "meta.helm.sh/release-namespace") (get $annotations "meta.helm.sh/release-name") }}
{{- if or (not $existing) (deepEqual $release (list .Release.Namespace .Release.Name)) }}
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: {{ $name }}
  {{- include "chancery.labels" (list . "edge") | nindent 2 }}
  annotations:
    getambassador.io/ambassador-id: {{ quote $id }}
    {{- if .Values.ingressClass.default }}
    ingressclass.kubernetes.io/is-default-class: "true"
    {{- end }}
spec: {controller: {{ $controller }}}
{{- /* A class that somebody else made for the same controller and id serves as well. */}}
{{- else if or (ne $existing.spec.controller $controller) (ne $id (get $annotations "getambassador.io/ambassador-id" | default "default")) }}
{{- fail (printf "IngressClass %s exists and is for another controller or installation: set ingressClass.name, or ingressClass.enabled=false" $name) }}
{{- end }}
{{- end }}
