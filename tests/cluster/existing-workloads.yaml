# What a cluster has from its time with NVIDIA's device plugin.
apiVersion: v1
kind: ResourceQuota
metadata: {name: existing-gpus, namespace: default}
spec:
  # The second key lets the namespace have shares without a budget.
  hard: {requests.nvidia.com/gpu: 1, vgpu-manager.deviceclass.resource.k8s.io/devices: 9}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: plain, namespace: default}
spec:
  selector:
    matchLabels: {app: plain}
  template:
    metadata:
      labels: {app: plain}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
      containers:
        - name: main
          image: docker.io/library/python:3.14-slim
          command: [sleep, infinity]
          resources:
            limits: {nvidia.com/gpu: 1}
