# Everything that is off by default. Each word that begins with "mark-" must be rendered.
imagePullSecrets: [{name: mark-pull}]
listeners: {ambassadorID: mark-id, proxyProtocol: true, trustedHops: 1}
ingressClass: {name: mark-ingress-class, default: true}
hub:
  env: [{name: OTEL_SERVICE_NAME, value: mark-hub-env}]
collector:
  webhook: {enabled: true}
  env: [{name: A, value: mark-collector-env}]
  podAnnotations: {a: mark-collector-annotation}
  nodeSelector: {a: mark-node}
edge:
  gateway: {enabled: true, annotations: {a: mark-gateway}}
  autoscaling: {enabled: true, behavior: {scaleDown: {stabilizationWindowSeconds: 600}}}
  maxUnavailable: 25%
  podLabels: {a: mark-label, app.kubernetes.io/name: not-the-selector}
  podAnnotations: {a: mark-edge-annotation}
  priorityClassName: mark-priority
  tolerations: [{key: mark-taint, operator: Exists}]
  affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: mark-affinity, labelSelector: {}}]}}
  topologySpreadConstraints: [{maxSkew: 1, topologyKey: mark-spread, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}]
  env: [{name: A, value: mark-edge-env}]
  envoy: {args: [--service-zone, mark-zone], env: [{name: A, value: mark-envoy-env}]}
  volumes: [{name: logs, configMap: {name: mark-volume}}]
  volumeMounts: [{name: logs, mountPath: /mark-mount}]
  initContainers: [{name: mark-init, image: a, securityContext: &confined {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
  sidecars: [{name: mark-sidecar, image: a, securityContext: *confined}]
  service:
    annotations: {a: mark-service, getambassador.io/config: "# mark-config"}
    loadBalancerClass: example.com/mark-class
    loadBalancerIP: 192.0.2.1
    loadBalancerSourceRanges: [192.0.2.0/24]
    sessionAffinity: ClientIP
    ports: # a load balancer that terminates TLS sends both to one port
    - {name: http, port: 80, targetPort: 8080}
    - {name: https, port: 443, targetPort: 8080}
    - {name: mark-quic, port: 443, targetPort: 8443, protocol: UDP}
authority:
  certManager: {issuerRef: {kind: ClusterIssuer, name: root}}
  tolerations: [{key: mark-certificates, operator: Exists}]
join:
  tolerations: [{key: mark-certificates, operator: Exists}]
monitoring:
  labels: {release: mark-prometheus}
  serviceMonitor: {enabled: true}
  rules: {enabled: true}
  dashboard: {enabled: true}
revoked: [operator/mark-revoked]
