{{- /*
Helm applies a directory crds/ over whatever the cluster has. This template leaves out definitions that
exist and do not belong to this release. Argo CD answers no lookup, and tells only which kinds exist.
*/}}
{{- range $path, $_ := .Files.Glob "definitions/*.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
{{- $have := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $crd.metadata.name }}
{{- $exists := not (empty $have) }}
{{- range list "v1" "v2" "v3alpha1" }}
{{- $exists = or $exists ($.Capabilities.APIVersions.Has (printf "getambassador.io/%s/%s" . $crd.spec.names.kind)) }}
{{- end }}
{{- $owner := dig "metadata" "annotations" dict $have }}
{{- $own := and (eq (get $owner "meta.helm.sh/release-name") $.Release.Name) (eq (get $owner "meta.helm.sh/release-namespace") $.Release.Namespace) }}
{{- if or $own (not $exists) }}
{{- /* To delete a definition deletes all of its objects. */}}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" "argocd.argoproj.io/compare-options" "IgnoreExtraneous" }}
---
{{ merge $crd (dict "metadata" (dict "annotations" $keep)) | toYaml }}
{{- end }}
{{- end }}
