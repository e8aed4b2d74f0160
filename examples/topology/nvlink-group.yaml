# Two whole GPUs that are connected by NVLink. The pod needs a node that has such GPUs.
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: linked
spec:
  spec:
    devices:
      requests:
        - name: gpus
          exactly:
            deviceClassName: gpu-manager
            count: 2
      constraints:
        - matchAttribute: manager.nvidia.com/nvlinkGroup
---
apiVersion: v1
kind: Pod
metadata:
  name: linked
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: docker.io/library/python:3.14-slim
      command: [python, -c, "import signal; signal.pause()"]
      resources:
        requests: {cpu: 10m}  # without any request, the Vertical Pod Autoscaler drops the claims
        claims:
          - name: gpus
  resourceClaims:
    - name: gpus
      resourceClaimTemplateName: linked
