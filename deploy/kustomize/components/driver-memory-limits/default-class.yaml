# Keeps claims that expect a compute limit off the nodes with memory-only shares.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: vgpu-manager
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'vgpu'
    - cel:
        expression: "!has(device.attributes['manager.nvidia.com'].memoryOnly)"
