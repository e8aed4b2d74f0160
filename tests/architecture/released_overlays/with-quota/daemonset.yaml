apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-manager
  namespace: vgpu-manager
spec:
  updateStrategy:
    rollingUpdate:
      # So many nodes at a time. Unavailable stays 0: the next pod waits beside the one that it replaces.
      maxSurge: 10%
  template:
    spec:
      # Without it no container with a vGPU can be created on the node, so it is the last to be evicted.
      priorityClassName: system-node-critical
      tolerations:
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
        - {key: CriticalAddonsOnly, operator: Exists}
