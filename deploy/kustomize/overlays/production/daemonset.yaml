apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-manager
  namespace: vgpu-manager
spec:
  updateStrategy:
    rollingUpdate:
      # The part of the nodes that is updated at the same time. maxUnavailable stays 0: the new pod starts beside the old one.
      maxSurge: 10%
  template:
    spec:
      # Without this pod no vGPU container can be created on the node, so it must be the last one to be evicted.
      priorityClassName: system-node-critical
      tolerations:
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption, operator: Exists}
        - {key: karpenter.sh/disrupted, operator: Exists}
        - {key: ToBeDeletedByClusterAutoscaler, operator: Exists}
