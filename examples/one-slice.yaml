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
      image: debian:12-slim
      command: [sleep, "100000"]
      resources:
        claims:
          - name: gpu
  resourceClaims:
    - name: gpu
      resourceClaimTemplateName: slice
