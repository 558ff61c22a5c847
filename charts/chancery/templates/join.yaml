{{- if eq .Values.mode "member" }}
{{- $part := list . "join" }}
{{- $token := .Values.tokenSecret | default (include "chancery.name" (list . "token")) -}}
# Joins the hub, which issues the certificates of the collector and the edges, and renews them.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {{ include "chancery.selector" $part | fromYaml | toJson }}}
  template:
    metadata: {{- include "chancery.podMetadata" $part | nindent 6 }}
    spec:
      {{- include "chancery.pod" . | nindent 6 }}
      {{- include "chancery.placement" $part | nindent 6 }}
      serviceAccountName: {{ include "chancery.name" $part }}
      containers:
      - name: join
        {{- include "chancery.container" . | nindent 8 }}
        args:
        - join
        - {{ include "chancery.hub" . }}
        - --keep
        - --cluster={{ .Values.cluster }}
        - --token-file=/token/token
        - --release={{ include "chancery.name" (list . "edge") | trimSuffix "-edge" }}
        - --data=/data
        - --probes=:8081
        - --metrics=:19001
        env: {{- include "chancery.proxy" . | default "[]" | nindent 10 }}
        ports: [{name: metrics, containerPort: 19001}]
        {{- include "chancery.probes" 8081 | nindent 8 }}
        resources: {{ toJson .Values.join.resources }}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: token, mountPath: /token, readOnly: true}
      volumes:
      - {name: data, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
      # A member needs no token any more.
      - {name: token, secret: {secretName: {{ $token }}, optional: {{ not .Values.token }}, defaultMode: 0440}}
{{- if .Values.token }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "chancery.metadata" (list . "token") | nindent 2 }}
stringData: {token: {{ quote .Values.token }}}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
rules:
- apiGroups: [""]
  resources: [secrets]
  resourceNames:
  {{- range list "collector" "edge" }}
  - {{ include "chancery.name" (list $ .) }}
  {{- end }}
  verbs: [get, update]
- apiGroups: [""] # a name cannot restrict create
  resources: [secrets]
  verbs: [create]
---
{{ include "chancery.binding" (append $part "Role") }}
---
# The UID of kube-system identifies the cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "chancery.clusterMetadata" $part | nindent 2 }}
rules:
- apiGroups: [""]
  resources: [namespaces]
  resourceNames: [kube-system]
  verbs: [list]
---
{{ include "chancery.binding" (append $part "ClusterRole") }}
{{- end }}
