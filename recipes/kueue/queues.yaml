# Quotas for eight GPUs of 80 GiB: four as whole GPUs, and four for shares. A job preempts those of a lower priority.
apiVersion: kueue.x-k8s.io/v1beta2
kind: ResourceFlavor
metadata:
  name: gpu-nodes
---
apiVersion: kueue.x-k8s.io/v1beta2
kind: ClusterQueue
metadata:
  name: gpus
spec:
  namespaceSelector: {}
  preemption:
    withinClusterQueue: LowerPriority
  resourceGroups:
    # Kueue admits no job that requests a resource that is missing here.
    - coveredResources: [cpu, memory, nvidia.com/gpu, manager.nvidia.com/gpu-memory]
      flavors:
        - name: gpu-nodes
          resources:
            - {name: cpu, nominalQuota: 96}
            - {name: memory, nominalQuota: 768Gi}
            - {name: nvidia.com/gpu, nominalQuota: 4}
            - {name: manager.nvidia.com/gpu-memory, nominalQuota: 304Gi}  # 4 × 76Gi
---
# One in each namespace that submits jobs.
apiVersion: kueue.x-k8s.io/v1beta2
kind: LocalQueue
metadata:
  name: gpus
spec:
  clusterQueue: gpus
---
apiVersion: kueue.x-k8s.io/v1beta2
kind: WorkloadPriorityClass
metadata:
  name: low
value: 100
---
apiVersion: kueue.x-k8s.io/v1beta2
kind: WorkloadPriorityClass
metadata:
  name: high
value: 1000
