# Two pods use one claim, each its own request. The pods can come and go, and the claim keeps its GPU. This needs a node with NRI.
# Both restart when they exit. Delete a pod that finishes instead, such as a Job's, or it blocks the claim:
# docs/use/claim-options.md#finished-pods-on-a-shared-claim
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata:
  name: shared
spec:
  devices:
    requests:
      - name: model
        exactly:
          deviceClassName: vgpu-manager
          capacity:
            requests:
              cores: 40
              memory: 16Gi
      - name: cache
        exactly:
          deviceClassName: vgpu-manager
          capacity:
            requests:
              cores: 10
              memory: 2Gi
---
apiVersion: v1
kind: Pod
metadata:
  name: model
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: docker.io/library/python:3.14-slim
      # Allocates 12 GiB through the CUDA driver API, and waits.
      command:
        - python
        - -c
        - |
          import ctypes as c, signal
          cuda, context, memory = c.CDLL("libcuda.so.1"), c.c_void_p(), c.c_uint64()
          assert cuda.cuInit(0) == 0
          assert cuda.cuDevicePrimaryCtxRetain(c.byref(context), 0) == 0
          assert cuda.cuCtxSetCurrent(context) == 0
          assert cuda.cuMemAlloc_v2(c.byref(memory), c.c_size_t(12 << 30)) == 0
          signal.pause()
      resources:
        requests: {cpu: 10m}  # without any request, the Vertical Pod Autoscaler drops the claims
        claims:
          - name: gpu
            request: model
  resourceClaims:
    - name: gpu
      resourceClaimName: shared
---
apiVersion: v1
kind: Pod
metadata:
  name: cache
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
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
            request: cache
  resourceClaims:
    - name: gpu
      resourceClaimName: shared
