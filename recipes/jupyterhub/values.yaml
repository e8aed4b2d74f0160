# Values for JupyterHub's Helm chart: users choose a GPU when they start their server. See docs/use/recipes.md.
scheduling:
  userScheduler:
    enabled: false  # the chart's own kube-scheduler is too old for this driver
singleuser:
  profileList:
    - display_name: No GPU
      slug: cpu
      default: true
    - display_name: GPU share (7 GiB)
      slug: share
      kubespawner_override:
        extra_pod_config:
          resourceClaims:
            - {name: gpu, resourceClaimTemplateName: notebook-share}
        extra_container_config:
          # This replaces all of the container's resources, including singleuser.cpu and singleuser.memory.
          resources:
            requests: {memory: 1Gi}
            limits: {memory: 8Gi}
            claims:
              - name: gpu
    - display_name: Whole GPU
      slug: whole
      kubespawner_override:
        extra_pod_config:
          resourceClaims:
            - {name: gpu, resourceClaimTemplateName: notebook-whole}
        extra_container_config:
          resources:
            requests: {memory: 1Gi}
            limits: {memory: 32Gi}
            claims:
              - name: gpu
