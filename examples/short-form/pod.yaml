# A pod with 4 GiB of a GPU. The webhook converts the limit to a claim. Try `kubectl exec first -- nvidia-smi`.
apiVersion: v1
kind: Pod
metadata:
  name: first
spec:
  terminationGracePeriodSeconds: 1
  tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
  containers:
    - name: main
      image: docker.io/library/debian:12-slim
      command: [sleep, infinity]
      resources:
        limits:
          manager.nvidia.com/memory: 4Gi
