# No GPU. A container with this device can have shares of its node's GPUs attached while it runs.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: vgpu-hotplug
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'hotplug'
