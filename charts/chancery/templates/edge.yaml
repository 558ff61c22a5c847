{{- $part := list . "edge" -}}
apiVersion: apps/v1
kind: {{ ternary "DaemonSet" "Deployment" .Values.edge.daemonSet }}
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  {{- if not (or .Values.edge.daemonSet .Values.edge.autoscaling.enabled) }}
  replicas: {{ .Values.edge.replicas }}
  {{- end }}
  {{ ternary "updateStrategy" "strategy" .Values.edge.daemonSet }}: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector: {matchLabels: {{ include "chancery.selector" $part | fromYaml | toJson }}}
  template:
    metadata: {{- include "chancery.podMetadata" $part | nindent 6 }}
    spec:
      {{- include "chancery.pod" . | nindent 6 }}
      {{- include "chancery.placement" $part | nindent 6 }}
      serviceAccountName: {{ include "chancery.name" $part }}
      terminationGracePeriodSeconds: {{ add .Values.edge.drain.maxSeconds 10 }}
      initContainers:
      - name: bootstrap
        {{- include "chancery.container" . | nindent 8 }}
        args:
        - bootstrap
        - --edge=unix:/data/edge/xds.sock
        - --node=envoy
        - --admin=unix:/data/admin.sock
        - --file=/data/envoy.json
        - --max-connections={{ int .Values.edge.envoy.maxConnections }}
        {{- with ((.Values.edge.envoy.resources).limits).memory }}
        - --envoy-memory={{ . }}
        {{- end }}
        volumeMounts: [{name: data, mountPath: /data}]
      {{- include "chancery.items" .Values.edge.initContainers | indent 6 }}
      containers:
      - name: edge
        {{- include "chancery.container" . | nindent 8 }}
        args:
        - edge
        - --data=/data
        - --credentials=/credentials
        - --cluster={{ .Values.cluster }}=in-cluster
        - --nats={{ include "chancery.nats" . }}
        - --hub={{ include "chancery.hub" . }}
        {{- range .Values.revoked }}
        - --revoke={{ . }}
        {{- end }}
        - --instance=$(POD_NAME)
        {{- range $key, $value := .Values.edge.ringLabels }}
        - --label={{ $key }}={{ $value }}
        {{- end }}
        {{- if .Values.gossip.enabled }}
        - --gossip=$(POD_IP)
        - --gossip-seed={{ include "chancery.name" (list . "gossip") }}.{{ .Release.Namespace }}.svc
        {{- end }}
        {{- if .Values.edge.gateway.enabled }}
        - --gateway=:7444
        {{- end }}
        {{- if .Values.edge.breakGlass }}
        - --break-glass=:7948
        {{- end }}
        - --envoy-admin=/data/admin.sock
        - --drain-min={{ .Values.edge.drain.minSeconds }}s
        - --drain-max={{ .Values.edge.drain.maxSeconds }}s
        - --probes=:8081
        - --metrics=:19001
        {{- range .Values.edge.args }}
        - {{ quote . }}
        {{- end }}
        env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        {{- include "chancery.proxy" . | nindent 8 }}
        {{- include "chancery.items" .Values.edge.env | indent 8 }}
        ports: [{name: metrics, containerPort: 19001}]
        # Ready when the Envoy beside it has accepted a snapshot.
        {{- include "chancery.probes" 8081 | nindent 8 }}
        resources: {{ toJson .Values.edge.resources }}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: credentials, mountPath: /credentials, readOnly: true}
        {{- include "chancery.items" .Values.edge.volumeMounts | indent 8 }}
      - name: envoy
        {{- include "chancery.envoy" . | nindent 8 }}
        command: [envoy, --config-path, /data/envoy.json, --disable-hot-restart, --drain-strategy, immediate, --log-level, warn, --component-log-level, "rbac:error"]
        {{- include "chancery.fields" (pick .Values.edge.envoy "args" "env") | indent 8 }}
        ports:
        {{- $declared := dict }}
        {{- range .Values.edge.service.ports }}
        {{- $port := printf "containerPort: %v, protocol: %s" .targetPort (.protocol | default "TCP") }}
        {{- if not (hasKey $declared $port) }}{{ $_ := set $declared $port true }}
        - {name: {{ .name }}, {{ $port }}}
        {{- end }}
        {{- end }}
        # When the pod is to end, the edge drains Envoy. This waits for it, and the edge for Envoy's end.
        lifecycle: {preStop: {httpGet: {path: /drained, port: 8081}}}
        resources: {{ toJson .Values.edge.envoy.resources }}
        volumeMounts:
        - {name: data, mountPath: /data}
        {{- include "chancery.items" .Values.edge.volumeMounts | indent 8 }}
      {{- include "chancery.items" .Values.edge.sidecars | indent 6 }}
      volumes:
      # The last good snapshots and the keys of certificates, in memory.
      - {name: data, emptyDir: {medium: Memory, sizeLimit: 1Gi}}
      - {name: credentials, secret: {secretName: {{ include "chancery.name" $part }}, defaultMode: 0440}}
      {{- include "chancery.items" .Values.edge.volumes | indent 6 }}
{{- with .Values.edge.autoscaling }}
{{- if .enabled }}
{{- if $.Values.edge.daemonSet }}{{ fail "edge.autoscaling cannot scale edge.daemonSet: choose one" }}{{ end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ include "chancery.name" $part }}}
  {{- include "chancery.fields" (omit . "enabled") | indent 2 }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "chancery.metadata" $part | nindent 2 }}
  {{- $annotations := deepCopy .Values.edge.service.annotations }}
  {{- if .Values.createDefaultListeners }}
  {{- include "chancery.portsAreFree" . }}
  {{- $_ := set $annotations "getambassador.io/config" (print (get $annotations "getambassador.io/config") (include "chancery.listeners" .) | trim) }}
  {{- end }}
  {{- if and .Values.gatewayClass.enabled (or .Values.listeners.proxyProtocol .Values.listeners.trustedHops) }}
  {{- $_ := set $annotations "chancery.dev/listener-policy" (include "chancery.listenerPolicy" .) }}
  {{- end }}
  annotations: {{- toYaml $annotations | nindent 4 }}
spec:
  {{- if .Values.ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  {{- with .Values.edge.service }}
  type: {{ .type }}
  {{- if ne .type "ClusterIP" }}
  externalTrafficPolicy: {{ .externalTrafficPolicy }}
  {{- end }}
  {{- include "chancery.fields" (pick . "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges" "externalIPs" "sessionAffinity") | indent 2 }}
  ports: {{ toJson .ports }}
  {{- end }}
  selector: {{ include "chancery.selector" $part | fromYaml | toJson }}
{{- if .Values.edge.gateway.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "chancery.metadata" (list . "gateway") | nindent 2 }}
  annotations: {{ toJson .Values.edge.gateway.annotations }}
spec:
  type: {{ .Values.edge.gateway.type }}
  ports: [{name: gateway, port: 7444}]
  selector: {{ include "chancery.selector" $part | fromYaml | toJson }}
{{- end }}
{{- if not .Values.edge.daemonSet }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  maxUnavailable: {{ .Values.edge.maxUnavailable }}
  selector: {matchLabels: {{ include "chancery.selector" $part | fromYaml | toJson }}}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "chancery.clusterMetadata" $part | nindent 2 }}
rules:
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch]
{{- $secrets := `{apiGroups: [""], resources: [secrets], verbs: [list, watch]}` }}
{{- if not .Values.edge.secretNamespaces }}
- {{ $secrets }}
{{- end }}
---
{{ include "chancery.binding" (append $part "ClusterRole") }}
{{- range .Values.edge.secretNamespaces }}
{{- $metadata := set (include "chancery.clusterMetadata" $part | fromYaml) "namespace" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $metadata }}
rules:
- {{ $secrets }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $metadata.name }}}
subjects:
- {kind: ServiceAccount, name: {{ include "chancery.name" $part }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
