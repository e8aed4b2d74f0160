# Three Deployments for a GPU of 8 GB beside a desktop. llm and photos take turns: each borrows what no share has reserved.
# See docs/operate/one-node.md.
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
          image: docker.io/library/python:3.14-slim
          command: [sleep, infinity]
          # With no layer on the GPU, llama.cpp and Ollama still need more than 512Mi.
          resources: {limits: {manager.nvidia.com/memory: 1Gi, manager.nvidia.com/max-memory: 6Gi}}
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
          image: docker.io/library/python:3.14-slim
          command: [sleep, infinity]
          resources: {limits: {manager.nvidia.com/memory: 512Mi, manager.nvidia.com/max-memory: 6Gi}}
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
          image: docker.io/library/python:3.14-slim
          command: [sleep, infinity]
          resources: {limits: {manager.nvidia.com/memory: 1Gi}}
