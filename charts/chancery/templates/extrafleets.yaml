{{- /* Each further fleet gets the templates of the first, with its own values. */}}
{{- range $id, $own := .Values.extraFleets }}
{{- $values := deepCopy $.Values }}
{{- /* These name something that only one fleet can have. */}}
{{- $_ := set $values "token" "" }}
{{- $_ := set $values "tokenSecret" "" }}
{{- $_ := set $values.edge.service "loadBalancerIP" "" }}
{{- $_ := set $values.edge.service "externalIPs" list }}
{{- $_ := set $values.ingressClass "name" "" }}
{{- $_ := set $values.ingressClass "default" false }}
{{- $_ := set $values.gatewayClass "name" "" }}
{{- $_ := set $values.hub "args" list }}
{{- $_ := set $values.listeners "ambassadorID" $id }}
{{- $_ := set $values "extraFleet" $id }}
{{- $_ := set $values "cluster" (printf "%s--%s" $.Values.cluster $id) }}
{{- $top := dict "Values" (mergeOverwrite $values (deepCopy $own)) "Release" $.Release "Chart" $.Chart "Capabilities" $.Capabilities }}
{{- if or (gt (len (include "chancery.name" (list $top "collector"))) 63) (gt (len $values.cluster) 63) }}
{{- fail (printf "extraFleets.%s: the name is too long for this release and cluster" $id) }}
{{- end }}
{{- if eq $id (include "chancery.ambassadorID" $) }}
{{- fail (printf "extraFleets.%s: the first fleet has that ambassador id" $id) }}
{{- end }}
{{- range list "collector" "edge" "gatewayclass" "gossip" "ingressclass" "join" "networkpolicy" "webhook" }}
---
{{ include (printf "%s/%s.yaml" $.Template.BasePath .) $top }}
{{- end }}
{{- end }}
