# Several Kubernetes distributions allow the system priority classes outside kube-system only in a namespace with such a quota.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: vgpu-manager-critical-pods
  namespace: vgpu-manager
spec:
  hard:
    # Not a real limit: 5000 nodes with four of our pods each, and more during an update.
    pods: "30000"
  scopeSelector:
    matchExpressions:
      - scopeName: PriorityClass
        operator: In
        values: [system-node-critical, system-cluster-critical]
