apiVersion: apps/v1
kind: Deployment
metadata:
  name: vgpu-controller
spec:
  template:
    spec:
      containers:
        - name: controller
          env:
            - {name: VGPU_PREEMPTION, value: "true"}
