# Add these keys to Kueue's Configuration (0.19 or later). This is not a manifest: see docs/operate/queues.md.
featureGates:
  KueueDRAIntegrationConsumableCapacity: true  # alpha
resources:
  deviceClassMappings:
    # Whole GPUs count by number, in the same quota as pods that request nvidia.com/gpu.
    - name: nvidia.com/gpu
      deviceClassNames: [gpu-manager, gpu.nvidia.com]
    # Shares count by memory. Kueue allows one quota per DeviceClass, so it cannot count cores too.
    - name: manager.nvidia.com/gpu-memory
      deviceClassNames: [vgpu-manager]
      sources:
        - capacity:
            name: memory
            driver: manager.nvidia.com
            deviceSelector:
              cel:
                expression: device.driver == 'manager.nvidia.com'
