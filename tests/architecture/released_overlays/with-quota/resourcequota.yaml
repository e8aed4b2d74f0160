# Several distributions admit the system priority classes outside kube-system only where a quota speaks of them.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: vgpu-manager-critical-pods
  namespace: vgpu-manager
spec:
  hard:
    pods: "5000"  # no limit of ours: as many as Kubernetes supports nodes
  scopeSelector:
    matchExpressions:
      - scopeName: PriorityClass
        operator: In
        values: [system-node-critical]
