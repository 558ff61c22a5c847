# Rings for production. The fleet of a single cluster has the cluster's name; docs/platform/rollouts.md explains the fields.
apiVersion: chancery.dev/v1alpha1
kind: Fleet
metadata: {name: local, namespace: chancery}
spec:
  rollout:
    rings:                       # the edges that no ring selects come last
    - {name: canary, share: 5}   # percent of the edges, and at least one
    - {name: early, share: 30}
    soak: 1m                     # in each ring
    onNoData: proceedAfter       # a route without requests needs nobody's attention
    proceedAfter: 3m
