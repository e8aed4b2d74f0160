# A share of a GPU, with the capacities `cores` and `memory`.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: vgpu-manager
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'vgpu'
---
# A whole GPU. With components/extended-resource, pods can also ask for it by `nvidia.com/gpu: 1`.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: gpu-manager
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'gpu'
---
# A MIG device. A claim chooses one by its attributes, such as `profile`.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: mig-manager
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'
---
# All GPUs of a node, for monitoring. It requires `adminAccess`, and occupies nothing.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: gpu-admin
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'admin'
