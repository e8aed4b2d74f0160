# A whole GPU, a share that starts later, and a share whose resource has the wrong domain.
apiVersion: apps/v1
kind: Deployment
metadata: {name: whole, namespace: tenant}
spec:
  replicas: 1
  selector:
    matchLabels: {app: whole}
  template:
    metadata:
      labels: {app: whole}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: docker.io/library/python:3.14-slim
          command: [sleep, infinity]
          resources:
            limits: {nvidia.com/gpu: 1}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: share, namespace: tenant}
spec:
  replicas: 0
  selector:
    matchLabels: {app: share}
  template:
    metadata:
      labels: {app: share}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: docker.io/library/python:3.14-slim
          command: [sleep, infinity]
          resources:
            limits: {nvidia.com/gpu: 1, manager.nvidia.com/memory: 20Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: typo, namespace: tenant}
spec:
  replicas: 1
  selector:
    matchLabels: {app: typo}
  template:
    metadata:
      labels: {app: typo}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: docker.io/library/python:3.14-slim
          command: [sleep, infinity]
          resources:
            limits: {nvidia.com/memory: 8Gi}
