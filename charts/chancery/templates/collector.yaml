{{- $part := list . "collector" -}}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  replicas: {{ .Values.collector.replicas }}
  selector: {matchLabels: {{ include "chancery.selector" $part | fromYaml | toJson }}}
  template:
    metadata: {{- include "chancery.podMetadata" $part | nindent 6 }}
    spec:
      {{- include "chancery.pod" . | nindent 6 }}
      {{- include "chancery.placement" $part | nindent 6 }}
      serviceAccountName: {{ include "chancery.name" $part }}
      containers:
      - name: collector
        {{- include "chancery.container" . | nindent 8 }}
        args:
        - collector
        - --data=/data
        - --credentials=/credentials
        - --cluster={{ .Values.cluster }}=in-cluster
        - --lease={{ .Release.Namespace }}/{{ include "chancery.name" $part }}
        - --nats={{ include "chancery.nats" . }}
        - --ingress-service={{ .Release.Namespace }}/{{ include "chancery.name" (list . "edge") }}
        {{- if .Values.gatewayServices.enabled }}
        - --edge-service={{ .Release.Namespace }}/{{ include "chancery.name" (list . "edge") }}
        {{- range $key, $value := .Values.gatewayServices.annotations }}
        - {{ printf "--gateway-service-annotation=%s=%s" $key $value | quote }}
        {{- end }}
        {{- if .Values.gatewayClass.enabled }}
        - {{ printf "--gateway-class=%s=%s" (include "chancery.className" (list . .Values.gatewayClass.name)) (include "chancery.ambassadorID" .) | quote }}
        {{- end }}
        {{- end }}
        - --probes=:8081
        - --metrics=:19001
        {{- if .Values.collector.webhook.enabled }}
        - --webhook=:9443
        - --webhook-register={{ include "chancery.webhook" . }}
        {{- end }}
        {{- if include "chancery.signIn" . }}
        - --sign-in=:9444
        - --sign-in-service={{ .Release.Namespace }}/{{ include "chancery.name" (list . "sign-in") }}
        - --hub={{ include "chancery.hub" . }}
        {{- end }}
        {{- if gt (int .Values.namespaceLimits) 1 }}
        - --namespace-share={{ int .Values.namespaceLimits }}
        {{- end }}
        {{- range .Values.collector.args }}
        - {{ quote . }}
        {{- end }}
        env: {{- print (include "chancery.proxy" .) (include "chancery.items" .Values.collector.env) | default "[]" | nindent 10 }}
        ports:
        - {name: metrics, containerPort: 19001}
        {{- if .Values.collector.webhook.enabled }}
        - {name: webhook, containerPort: 9443}
        {{- end }}
        {{- if include "chancery.signIn" . }}
        - {name: sign-in, containerPort: 9444}
        {{- end }}
        {{- include "chancery.probes" 8081 | nindent 8 }}
        resources: {{ toJson .Values.collector.resources }}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: credentials, mountPath: /credentials, readOnly: true}
      volumes:
      # If the outbox is lost, the next collector sends again what is not recorded yet.
      - {name: data, emptyDir: {sizeLimit: 1Gi}}
      - {name: credentials, secret: {secretName: {{ include "chancery.name" $part }}, defaultMode: 0440}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ include "chancery.selector" $part | fromYaml | toJson }}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
---
# docs/reference/permissions.md says what each rule is for.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "chancery.clusterMetadata" $part | nindent 2 }}
rules:
- apiGroups: [getambassador.io, gateway.getambassador.io]
  resources: ["*"]
  verbs: [list, watch]
- apiGroups: [gateway.networking.k8s.io]
  resources: ["*"]
  verbs: [list, watch]
- apiGroups: [networking.k8s.io]
  resources: [ingresses, ingressclasses]
  verbs: [list, watch]
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [get, list, watch]
- apiGroups: [chancery.dev]
  resources: [holds, fleets, hostclaims, targetports, backendpolicies, listenerpolicies, routepolicies]
  verbs: [list, watch]
- apiGroups: [multicluster.x-k8s.io]
  resources: [serviceimports, serviceexports, clusterprofiles]
  verbs: [list, watch]
# Other implementations' policies are read so that the routes which they protect stay closed.
- apiGroups: [gateway.envoyproxy.io]
  resources: [securitypolicies, clienttrafficpolicies, backendtrafficpolicies, envoyextensionpolicies, envoypatchpolicies]
  verbs: [list, watch]
- apiGroups: [gateway.kgateway.dev]
  resources: [trafficpolicies, listenerpolicies, httplistenerpolicies]
  verbs: [list, watch]
- apiGroups: [security.istio.io, extensions.istio.io, networking.istio.io]
  resources: [authorizationpolicies, requestauthentications, wasmplugins, envoyfilters]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [services, namespaces]
  verbs: [list, watch]
# Results are written into ObjectReports, Events, and the status of Mappings, Hosts, Ingresses, Fleets, Holds,
# policies and the objects of Gateway API.
- apiGroups: [chancery.dev]
  resources: [objectreports]
  verbs: [list, create, patch, delete]
- apiGroups: [chancery.dev]
  resources: [holds/status, fleets/status, backendpolicies/status, listenerpolicies/status, routepolicies/status]
  verbs: [patch]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
- apiGroups: [getambassador.io]
  resources: [mappings/status, hosts/status]
  verbs: [patch]
- apiGroups: [networking.k8s.io]
  resources: [ingresses/status]
  verbs: [patch]
- apiGroups: [gateway.networking.k8s.io]
  resources:
  - backendtlspolicies/status
  - gatewayclasses/status
  - gateways/status
  - grpcroutes/status
  - httproutes/status
  - listenersets/status
  - tcproutes/status
  - tlsroutes/status
  - udproutes/status
  verbs: [patch]
- apiGroups: [""]
  resources: [secrets, configmaps]
  verbs: [list, watch]
{{- if .Values.gatewayServices.enabled }}
# Each Gateway gets a Service that leads to the edges.
- apiGroups: [chancery.dev]
  resources: [targetports]
  verbs: [create, patch, delete]
- apiGroups: [""]
  resources: [services]
  verbs: [get, create, patch, delete]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch, create, patch]
- apiGroups: [gateway.networking.k8s.io]
  resources: [gateways]
  verbs: [get]
{{- if .Values.gatewayClass.enabled }}
- apiGroups: [gateway.networking.k8s.io]
  resources: [gatewayclasses]
  verbs: [create]
{{- end }}
{{- end }}
{{- if .Values.collector.webhook.enabled }}
- apiGroups: [admissionregistration.k8s.io]
  resources: [validatingwebhookconfigurations]
  resourceNames: [{{ include "chancery.webhook" . }}]
  verbs: [patch]
{{- end }}
{{- if include "chancery.signIn" . }}
# Who signs in, and what they may do.
- apiGroups: [certificates.k8s.io]
  resources: [certificatesigningrequests]
  verbs: [get, list, watch, delete]
- apiGroups: [authorization.k8s.io]
  resources: [subjectaccessreviews]
  verbs: [create]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [rolebindings]
  verbs: [list]
{{- end }}
---
{{ include "chancery.binding" (append $part "ClusterRole") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "chancery.metadata" $part | nindent 2 }}
rules:
- apiGroups: [multicluster.x-k8s.io]
  resources: [clusterprofiles]
  verbs: [create, delete]
- apiGroups: [multicluster.x-k8s.io]
  resources: [clusterprofiles/status]
  verbs: [patch]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, update]
---
{{ include "chancery.binding" (append $part "Role") }}
