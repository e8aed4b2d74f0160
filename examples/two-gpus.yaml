# A container with shares of two GPUs. The constraint makes sure that the GPUs are different ones.
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata:
  name: two-slices
spec:
  devices:
    requests:
      - name: pair
        exactly:
          deviceClassName: vgpu-manager
          allocationMode: ExactCount
          count: 2
          capacity:
            requests:
              cores: 50
              memory: 4Gi
    constraints:
      - requests: [pair]
        distinctAttribute: manager.nvidia.com/uuid
---
apiVersion: v1
kind: Pod
metadata:
  name: trainer
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: docker.io/library/python:3.14-slim
      # Allocates 2 GiB on each GPU through the CUDA driver API, and waits.
      command:
        - python
        - -c
        - |
          import ctypes as c, signal
          cuda, context, memory = c.CDLL("libcuda.so.1"), c.c_void_p(), c.c_uint64()
          assert cuda.cuInit(0) == 0
          for gpu in (0, 1):
              assert cuda.cuDevicePrimaryCtxRetain(c.byref(context), gpu) == 0
              assert cuda.cuCtxSetCurrent(context) == 0
              assert cuda.cuMemAlloc_v2(c.byref(memory), c.c_size_t(2 << 30)) == 0
          signal.pause()
      resources:
        requests: {cpu: 10m}  # without any request, the Vertical Pod Autoscaler drops the claims
        claims:
          - name: gpus
  resourceClaims:
    - name: gpus
      resourceClaimName: two-slices
