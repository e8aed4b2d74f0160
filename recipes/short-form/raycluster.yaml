# A Ray cluster whose workers each have a share of a GPU. It requires KubeRay. See docs/use/recipes.md.
apiVersion: ray.io/v1
kind: RayCluster
metadata:
  name: short-form
spec:
  rayVersion: 2.61.0
  headGroupSpec:
    rayStartParams: {}  # if it is omitted, Kueue's webhook makes it null, which is invalid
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
      rayStartParams: {}
      template:
        spec:
          containers:
            - name: ray-worker
              image: docker.io/rayproject/ray:2.61.0-gpu
              resources:
                limits:
                  cpu: 1
                  memory: 8Gi
                  nvidia.com/gpu: 1  # KubeRay derives num-gpus from it
                  manager.nvidia.com/memory: 16Gi
