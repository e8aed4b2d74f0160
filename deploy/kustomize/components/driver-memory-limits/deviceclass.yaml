# A share without the enforcement library, from a node pool with memoryOnlyShares. Compute and managed memory are unlimited.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: vgpu-memory-only
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'vgpu'
    - cel:
        expression: has(device.attributes['manager.nvidia.com'].memoryOnly)
