# A Ray cluster whose workers each have a share of a GPU. It requires KubeRay. See docs/use/recipes.md.
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: ray-worker
spec:
  spec:
    devices:
      requests:
        - name: gpu
          exactly:
            deviceClassName: vgpu-manager
            capacity:
              requests:
                cores: 25
                memory: 16Gi
---
apiVersion: ray.io/v1
kind: RayCluster
metadata:
  name: shares
spec:
  rayVersion: 2.61.0
  headGroupSpec:
    rayStartParams:
      num-gpus: "0"
    template:
      spec:
        containers:
          - name: ray-head
            image: docker.io/rayproject/ray:2.61.0
            resources:
              limits: {cpu: 1, memory: 4Gi}
  workerGroupSpecs:
    - groupName: gpu
      replicas: 2
      minReplicas: 0
      maxReplicas: 4
      rayStartParams:
        num-gpus: "1"  # KubeRay derives it from resource limits, and ignores claims
      template:
        spec:
          containers:
            - name: ray-worker
              image: docker.io/rayproject/ray:2.61.0-gpu
              resources:
                limits: {cpu: 1, memory: 8Gi}
                claims:
                  - name: gpu
          resourceClaims:
            - name: gpu
              resourceClaimTemplateName: ray-worker
