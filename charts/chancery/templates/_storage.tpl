{{/* Without a StorageClass the hub's pod would wait for ever. Nothing is known without a cluster to ask. */}}
{{- define "chancery.checkStorage" -}}
{{- $want := .Values.hub.storage.className }}
{{- if and .Release.IsInstall (ne $want "-") }}
{{- $classes := lookup "storage.k8s.io/v1" "StorageClass" "" "" }}
{{- $names := list }}{{ $found := empty $classes }}
{{- range $classes.items }}
{{- $names = append $names .metadata.name }}
{{- $default := eq "true" (dig "annotations" "storageclass.kubernetes.io/is-default-class" "" .metadata) }}
{{- $found = or $found (eq $want .metadata.name) (and $default (not $want)) }}
{{- end }}
{{- if not $found }}
{{- fail (printf "the hub needs a volume, and the cluster has no StorageClass %s: set hub.storage.className to one of %q, or to \"-\" for a PersistentVolume without a class" ($want | default "that is the default") $names) }}
{{- end }}
{{- end }}
{{- end }}
