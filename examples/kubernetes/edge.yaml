apiVersion: apps/v1
kind: Deployment
metadata: {name: edge, namespace: chancery}
spec:
  replicas: 1
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector: {matchLabels: {app: edge}}
  template:
    metadata: {labels: {app: edge}}
    spec:
      serviceAccountName: chancery-edge
      terminationGracePeriodSeconds: 70
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      initContainers:
      - name: bootstrap
        image: chancery
        args: [bootstrap, --edge=unix:/data/edge/xds.sock, --node=envoy, --admin=unix:/data/admin.sock, --file=/data/envoy.json]
        volumeMounts:
        - {name: data, mountPath: /data}
      containers:
      - name: edge
        image: chancery
        args:
        - edge
        - --data=/data
        - --credentials=/credentials
        - --cluster=east=in-cluster
        - --nats=tls://nats.example.com:4222
        - --hub=https://hub.example.com:7443
        - --instance=$(POD_NAME)
        - --envoy-admin=/data/admin.sock
        # Load balancers need time to remove an Envoy that is about to stop.
        - --drain-min=30s
        - --drain-max=60s
        - --probes=0.0.0.0:8081
        - --metrics=0.0.0.0:19001
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        ports:
        - {name: metrics, containerPort: 19001}
        # Ready when the Envoy beside it has accepted a snapshot.
        readinessProbe: {httpGet: {path: /readyz, port: 8081}, periodSeconds: 2}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: credentials, mountPath: /credentials, readOnly: true}
      - name: envoy
        image: envoyproxy/envoy:v1.40.0
        command: [envoy, --config-path, /data/envoy.json, --disable-hot-restart, --drain-strategy, immediate, --log-level, warn, --component-log-level, "rbac:error"]
        ports:
        - {name: http, containerPort: 8080}
        - {name: https, containerPort: 8443}
        # When the pod is to end, the edge drains Envoy. This waits for it, and the edge for Envoy's end.
        lifecycle: {preStop: {httpGet: {path: /drained, port: 8081}}}
        volumeMounts:
        - {name: data, mountPath: /data}
      volumes:
      # The last good snapshots and the keys of certificates. An edge that starts with
      # these needs neither hub nor NATS. This volume is in memory and is lost with the
      # node. If you use a persistent volume instead, encrypt it.
      - {name: data, emptyDir: {medium: Memory, sizeLimit: 1Gi}}
      - name: credentials
        secret: {secretName: edge-credentials, defaultMode: 0440}
---
apiVersion: v1
kind: Service
metadata: {name: edge, namespace: chancery}
spec:
  type: LoadBalancer
  selector: {app: edge}
  ports:
  - {name: http, port: 80, targetPort: 8080}
  - {name: https, port: 443, targetPort: 8443}
