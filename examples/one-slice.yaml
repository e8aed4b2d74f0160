# A pod with a share of a GPU: 8 GiB of memory and 30 % of the compute. Kubernetes creates the claim from the template, and deletes
# it with the pod.
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: slice
spec:
  spec:
    devices:
      requests:
        - name: gpu
          exactly:
            deviceClassName: vgpu-manager
            capacity:
              requests:
                cores: 30
                memory: 8Gi
---
apiVersion: v1
kind: Pod
metadata:
  name: notebook
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: docker.io/library/python:3.14-slim
      # Allocates 3 GiB through the CUDA driver API, and waits.
      command:
        - python
        - -c
        - |
          import ctypes as c, signal
          cuda, context, memory = c.CDLL("libcuda.so.1"), c.c_void_p(), c.c_uint64()
          assert cuda.cuInit(0) == 0
          assert cuda.cuDevicePrimaryCtxRetain(c.byref(context), 0) == 0
          assert cuda.cuCtxSetCurrent(context) == 0
          assert cuda.cuMemAlloc_v2(c.byref(memory), c.c_size_t(3 << 30)) == 0
          signal.pause()
      resources:
        requests: {cpu: 10m}  # without any request, the Vertical Pod Autoscaler drops the claims
        claims:
          - name: gpu
  resourceClaims:
    - name: gpu
      resourceClaimTemplateName: slice
