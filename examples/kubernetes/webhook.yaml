# This webhook tells the collectors which user asks for a change, so that history names people. It refuses and changes
# nothing. If no collector answers, the change goes ahead. docs/reference/permissions.md says how to fill in CA_BUNDLE and TOKEN,
# and what to change in collector.yaml.
apiVersion: v1
kind: Service
metadata: {name: chancery-webhook, namespace: chancery}
spec:
  selector: {app: collector}
  ports:
  - {name: webhook, port: 443, targetPort: 9443}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: chancery-who}
webhooks:
- name: who.chancery.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service: {name: chancery-webhook, namespace: chancery, path: /who/TOKEN}
    caBundle: CA_BUNDLE
  failurePolicy: Ignore
  timeoutSeconds: 1
  sideEffects: None
  matchPolicy: Equivalent
  namespaceSelector:
    matchExpressions:
    - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]}
  # The resources that people write and a collector reads, in every version: nothing is converted for the webhook.
  rules:
  - apiGroups: [getambassador.io]
    apiVersions: ["*"]
    resources: ["*"]
    operations: [CREATE, UPDATE, DELETE]
  - apiGroups: [gateway.networking.k8s.io]
    apiVersions: ["*"]
    resources: ["*"]
    operations: [CREATE, UPDATE, DELETE]
  - apiGroups: [networking.k8s.io]
    apiVersions: ["*"]
    resources: [ingresses, ingressclasses]
    operations: [CREATE, UPDATE, DELETE]
  - apiGroups: [chancery.dev]
    apiVersions: ["*"]
    resources: [holds]
    operations: [CREATE, UPDATE, DELETE]
