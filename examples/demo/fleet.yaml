apiVersion: chancery.dev/v1alpha1
kind: Fleet
metadata: {name: demo}
spec:
  clusters: [{name: east}, {name: west}]
  sharedNamespaces: [platform]  # so both clusters have the same Gateway
  rollout:
    rings:            # the edges that no ring selects come last
    - {name: canary, labels: {canary: "yes"}}
    - {name: east, labels: {cluster: east}}
    soak: 2s          # how long each ring is watched; 30s by default
    minRequests: 50   # how many requests the traffic gate needs to judge
    onNoData: wait
