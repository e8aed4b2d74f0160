# A whole GPU with at least 40 GiB for one pod. No other pod gets a share of the GPU at the same time.
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: whole
spec:
  spec:
    devices:
      requests:
        - name: gpu
          exactly:
            deviceClassName: gpu-manager
            selectors:
              - cel:
                  expression: device.capacity['manager.nvidia.com'].memory.compareTo(quantity('40Gi')) >= 0
---
apiVersion: v1
kind: Pod
metadata:
  name: whole
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: docker.io/library/python:3.14-slim
      # Allocates 32 GiB through the CUDA driver API, and waits.
      command:
        - python
        - -c
        - |
          import ctypes as c, signal
          cuda, context, memory = c.CDLL("libcuda.so.1"), c.c_void_p(), c.c_uint64()
          assert cuda.cuInit(0) == 0
          assert cuda.cuDevicePrimaryCtxRetain(c.byref(context), 0) == 0
          assert cuda.cuCtxSetCurrent(context) == 0
          assert cuda.cuMemAlloc_v2(c.byref(memory), c.c_size_t(32 << 30)) == 0
          signal.pause()
      resources:
        requests: {cpu: 10m}  # without any request, the Vertical Pod Autoscaler drops the claims
        claims:
          - name: gpu
  resourceClaims:
    - name: gpu
      resourceClaimTemplateName: whole
