apiVersion: apps/v1
kind: Deployment
metadata:
  name: vgpu-controller
  namespace: vgpu-manager
spec:
  template:
    spec:
      containers:
        - name: controller
          env:
            - {name: VGPU_PLACEHOLDERS, value: "true"}
