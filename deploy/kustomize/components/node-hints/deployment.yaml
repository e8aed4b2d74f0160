apiVersion: apps/v1
kind: Deployment
metadata:
  name: vgpu-webhook
spec:
  template:
    spec:
      containers:
        - name: webhook
          env:
            - {name: VGPU_NODE_HINTS, value: "true"}
