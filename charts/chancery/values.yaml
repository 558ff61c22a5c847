# With no value but the image, the chart installs a gateway for this cluster. docs/reference/values.md is
# generated from the comments here.

# "hub" installs everything. "member" installs the collector and the edges of a cluster that joins the hub
# at hub.url; "chancery token create" prints the values for it.
mode: hub

# The name of this cluster in commands, history and metrics. Do not change it later: the objects of
# a cluster belong to its name.
cluster: local

# The token with which a member joins. It is used once.
token: ""
tokenSecret: "" # name of a Secret with the key "token", instead of the token itself

# The HTTP proxy through which a member reaches the hub.
httpsProxy: ""
noProxy: "" # further hosts that are reached without the proxy

# The image of Chancery; README.md says how to build it.
image:
  repository: chancery-dev/chancery
  tag: "" # default: the chart's appVersion
  digest: "" # sha256:…; takes precedence over the tag
  pullPolicy: IfNotPresent

# The Envoy that serves traffic, and the one that validates changes.
envoy:
  repository: envoyproxy/envoy
  tag: v1.40.0@sha256:459f2a6404c340fe6afccd69d85527012d47f3c036765493e6f8f3113fa384de # with its digest
  digest: "" # sha256:…; takes precedence over the tag
  pullPolicy: IfNotPresent

imagePullSecrets: []

# Creates the definitions that the cluster lacks. Those of others are never changed.
crds:
  enabled: true

# Adds to the cluster's roles view, edit and admin, so that developers read their reports and edit their
# routes; see docs/reference/permissions.md.
aggregateRoles: true

# Multiplies the quota, the budget and the share of every namespace; see docs/platform/limits.md.
namespaceLimits: 1

# Envoys listen on IPv6 as well as IPv4; see docs/platform/edges.md.
ipv6: false

# Listeners for HTTP on port 8080 and HTTPS on port 8443, for the Hosts of all namespaces.
# If you turn them on after the install, name the release's namespace with --platform-namespace in hub.args.
createDefaultListeners: true

# Settings of the default Listeners. proxyProtocol and trustedHops apply to the Gateways of the class too.
listeners:
  ambassadorID: default # the hub's --ambassador-id
  # Expect the PROXY protocol from the load balancer. "Client addresses" in README.md says when.
  proxyProtocol: false
  trustedHops: 0 # addresses that the load balancer appends to X-Forwarded-For

# The IngressClass that this install serves; see docs/reference/ingress.md.
ingressClass:
  enabled: true
  name: "" # by default chancery, or chancery-ID for another ambassador id than default
  default: false # also serve Ingresses that name no class

# The GatewayClass that this install serves, if Gateway API is defined; see docs/reference/gateway-api.md.
gatewayClass:
  enabled: true
  name: "" # by default as for the IngressClass

# Each Gateway gets a Service of its own, with the type and the policies of edge.service. The hub's value
# counts for its members too. Without it, Envoys listen on the ports of the listeners.
gatewayServices:
  enabled: true
  annotations: {} # annotations of all these Services; a Gateway cannot override them

# Each of the following parts also takes nodeSelector, tolerations, affinity, priorityClassName and
# topologySpreadConstraints, as in a pod. All but the hub take podLabels and podAnnotations.

# NATS servers of your own, instead of the chart's; see docs/platform/external-nats.md.
nats:
  url: "" # tls://host:4222; separate several by commas

# The hub records changes, compiles them and decides what is served.
hub:
  # With 3 replicas, changes go on while one pod is down. An upgrade may change the number.
  replicas: 1
  # Where other clusters reach the hub, such as https://hub.example.com:7443. Members also take a list,
  # separated by commas.
  url: ""
  # With LoadBalancer, other clusters can join.
  service:
    type: ClusterIP
    annotations: {}
  # Clusters that share traffic, such as {all: [east, west]}; see docs/platform/failover.md. Name them before
  # they are installed: a cluster keeps its fleet.
  fleets: {}
  # An OpenID Connect provider through which people sign in to the console and the API; see docs/platform/access.md.
  oidc:
    issuer: "" # URL of the provider
    clientID: "" # the id under which Chancery is registered with the provider
    clientSecret: "" # name of a Secret with the key client-secret; empty for a public client
    caConfigMap: "" # name of a ConfigMap with the provider's authorities in ca.crt; default: the system's
    nameClaim: email # claim that names a person in the history
    groupsClaim: groups # claim that lists a person's groups
    scopes: [email, profile] # scopes that browsers ask for; some providers need groups too
    grants: [] # roles of groups, such as platform=operator, or "team-{namespace}=holder:*/{namespace}"
  args: [] # more flags of chancery hub, such as --ambassador-id=main
  env: [] # more variables of chancery hub, such as OTEL_EXPORTER_OTLP_ENDPOINT; see docs/platform/tracing.md
  resources: {requests: {cpu: 200m, memory: 256Mi}}
  # The ledger.
  storage:
    size: 20Gi # size of each replica's volume
    className: "" # StorageClass; default: the cluster's; "-" for volumes without a class
  # The NATS server in the pod of a single hub, or each of the three that run beside three hubs.
  nats:
    resources: {requests: {cpu: 100m, memory: 128Mi}}
  # The Envoy that validates changes.
  envoy:
    resources: {requests: {cpu: 50m, memory: 128Mi}}
  nodeSelector: {}
  tolerations: []

# The collector reports the cluster's objects, and writes their status.
collector:
  replicas: 2 # one of them is active
  args: [] # more flags of chancery collector
  env: []
  # An admission webhook that refuses nothing, and lets history name the user behind each change.
  webhook: {enabled: true}
  # People use the command line with their kubeconfig, and RBAC decides what they see; see docs/reference/permissions.md.
  signIn:
    enabled: true
    subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:authenticated"}] # who may try
  resources: {requests: {cpu: 50m, memory: 128Mi}}
  nodeSelector: {}
  tolerations: []

# Each edge is a pod with an Envoy, which serves your users, and the process that configures it.
edge:
  replicas: 2 # number of pods
  daemonSet: false # one pod on each node, instead of replicas
  # A HorizontalPodAutoscaler, instead of replicas.
  autoscaling:
    enabled: false
    minReplicas: 2 # fewest pods
    maxReplicas: 5 # most pods
    # What the autoscaler scales by.
    metrics:
    - {type: ContainerResource, containerResource: {container: envoy, name: cpu, target: {type: Utilization, averageUtilization: 60}}}
    behavior: {} # as in a HorizontalPodAutoscaler
  maxUnavailable: 1 # pods that the PodDisruptionBudget lets be unavailable
  secretNamespaces: [] # the namespaces, which must exist, whose Secrets the edges may read; default: all
  args: [] # more flags of chancery edge
  env: []
  initContainers: []
  sidecars: []
  volumes: []
  volumeMounts: [] # mounts in the containers of the edge and of Envoy
  resources: {requests: {cpu: 50m, memory: 128Mi}}
  envoy:
    args: [] # more flags of Envoy, such as [--concurrency, "4"]
    env: []
    # Envoy sheds load beyond so many connections of clients, and near a limit of its memory.
    maxConnections: 50000
    resources: {requests: {cpu: 200m, memory: 256Mi}}
  # An Envoy that is about to stop serves on until its connections have ended: at least until load
  # balancers have removed it, and at most until maxSeconds have passed.
  drain: {minSeconds: 30, maxSeconds: 60}
  # Edges take the orders of operators by kubectl port-forward; see docs/platform/break-glass.md.
  breakGlass: true
  # Labels by which the rings of a Fleet select these edges, such as region: eu; see docs/platform/rollouts.md.
  ringLabels: {}
  # A Service by which the fleet's edges on other networks reach this cluster's pods; see docs/platform/failover.md.
  gateway: {enabled: false, type: LoadBalancer, annotations: {}}
  nodeSelector: {}
  tolerations: []
  service:
    type: LoadBalancer
    annotations: {}
    # Local keeps the addresses of clients.
    externalTrafficPolicy: Local
    loadBalancerClass: ""
    loadBalancerIP: ""
    loadBalancerSourceRanges: []
    externalIPs: []
    sessionAffinity: None
    # Each Listener's port must be a targetPort here, because the NetworkPolicy opens only these.
    ports:
    - {name: http, port: 80, targetPort: 8080}
    - {name: https, port: 443, targetPort: 8443}

# Further fleets of this cluster, by their ambassador ids, such as {internal: {edge: {service: {type: ClusterIP}}}}.
# Each has a collector, edges and classes of its own; see docs/platform/fleets.md. It has the values of the first, and may
# override collector, edge, listeners, createDefaultListeners, gatewayClass, gatewayServices.annotations and
# ingressClass. In a member, it needs a token or a tokenSecret of its own.
extraFleets: {}

# The authority issues and renews the certificates of the other parts.
authority:
  lifetime: 2160h # lifetime of certificates; they are renewed when a third of it is left
  resources: {requests: {cpu: 10m, memory: 32Mi}}
  # With an issuer, such as {kind: ClusterIssuer, name: root}, cert-manager makes the authority's key and
  # certificate. Choose before the first install.
  certManager:
    issuerRef: {} # the issuer; it must be able to issue a CA
    duration: 87600h # lifetime of the authority's certificate

# Parts and people whose certificates are refused, such as operator/ops or edge/east.
revoked: []

# In a member, join gets the certificates from the hub and renews them.
join:
  resources: {requests: {cpu: 10m, memory: 32Mi}}

# Edges get targets and snapshots from each other too, on ports 7946 and 7947; see docs/explanation/gossip.md.
gossip:
  enabled: true

# Lets connections reach only the ports that the parts serve: for Envoy, those of edge.service.ports
# and the target ports of Gateways.
networkPolicy:
  enabled: true

# docs/platform/monitoring.md explains the metrics and alerts. The dashboard needs Grafana with its sidecar,
# and the others the Prometheus operator.
monitoring:
  labels: {} # labels by which your Prometheus selects monitors and rules
  serviceMonitor: {enabled: false} # scrape all parts with a ServiceMonitor
  podMonitor: {enabled: false} # scrape them with a PodMonitor instead
  rules: {enabled: false} # a PrometheusRule with the alerts
  dashboard: {enabled: false} # a ConfigMap with the dashboard for Grafana
