# Three Deployments whose shares fit on a GPU of 8 GB beside a desktop. See docs/operate/one-node.md.
# They use Recreate, because a rolling update needs room for the old share and the new one.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: llm
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: llm}
  template:
    metadata:
      labels: {app: llm}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
      containers:
        - name: main
          image: docker.io/library/python:3.11-slim
          command: [sleep, infinity]
          resources: {limits: {manager.nvidia.com/memory: 3Gi}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: photos
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: photos}
  template:
    metadata:
      labels: {app: photos}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
      containers:
        - name: main
          image: docker.io/library/python:3.11-slim
          command: [sleep, infinity]
          resources: {limits: {manager.nvidia.com/memory: 2Gi}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: media
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: media}
  template:
    metadata:
      labels: {app: media}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
      containers:
        - name: main
          image: docker.io/library/python:3.11-slim
          command: [sleep, infinity]
          resources: {limits: {manager.nvidia.com/memory: 1536Mi}}
