# Two containers of one pod use one claim, each its own request.
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: train-and-serve
spec:
  spec:
    devices:
      requests:
        - name: train
          exactly:
            deviceClassName: vgpu-manager
            capacity:
              requests:
                cores: 60
                memory: 40Gi
        - name: serve
          exactly:
            deviceClassName: vgpu-manager
            capacity:
              requests:
                cores: 20
                memory: 4Gi
---
apiVersion: v1
kind: Pod
metadata:
  name: worker
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: train
      image: docker.io/library/python:3.14-slim
      # Allocates 30 GiB through the CUDA driver API, and waits.
      command:
        - python
        - -c
        - |
          import ctypes as c, signal
          cuda, context, memory = c.CDLL("libcuda.so.1"), c.c_void_p(), c.c_uint64()
          assert cuda.cuInit(0) == 0
          assert cuda.cuDevicePrimaryCtxRetain(c.byref(context), 0) == 0
          assert cuda.cuCtxSetCurrent(context) == 0
          assert cuda.cuMemAlloc_v2(c.byref(memory), c.c_size_t(30 << 30)) == 0
          signal.pause()
      resources:
        requests: {cpu: 10m}  # without any request, the Vertical Pod Autoscaler drops the claims
        claims:
          - name: gpu
            request: train
    - name: serve
      image: docker.io/library/python:3.14-slim
      # Allocates 1 GiB through the CUDA driver API, and waits.
      command:
        - python
        - -c
        - |
          import ctypes as c, signal
          cuda, context, memory = c.CDLL("libcuda.so.1"), c.c_void_p(), c.c_uint64()
          assert cuda.cuInit(0) == 0
          assert cuda.cuDevicePrimaryCtxRetain(c.byref(context), 0) == 0
          assert cuda.cuCtxSetCurrent(context) == 0
          assert cuda.cuMemAlloc_v2(c.byref(memory), c.c_size_t(1 << 30)) == 0
          signal.pause()
      resources:
        requests: {cpu: 10m}  # without any request, the Vertical Pod Autoscaler drops the claims
        claims:
          - name: gpu
            request: serve
  resourceClaims:
    - name: gpu
      resourceClaimTemplateName: train-and-serve
