{{- if .Values.gossip.enabled }}
{{- $edges := include "chancery.selector" (list . "edge") | fromYaml | toJson -}}
# Edges find each other before they are ready: a new one may get its first snapshot from a peer.
apiVersion: v1
kind: Service
metadata: {{- include "chancery.metadata" (list . "gossip") | nindent 2 }}
spec:
  clusterIP: None
  selector: {{ $edges }}
  publishNotReadyAddresses: true
  ports: [{name: gossip, port: 7946}, {name: snapshots, port: 7947}]
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "chancery.metadata" (list . "gossip") | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $edges }}}
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: 7946, protocol: UDP}, {port: 7946}, {port: 7947}]
    from: [{podSelector: {matchLabels: {{ $edges }}}}]
{{- end }}
{{- end }}
