# Values for JupyterHub's Helm chart: each user's server gets a share. See docs/use/recipes.md.
scheduling:
  userScheduler:
    enabled: false  # the chart's own kube-scheduler is too old for this driver
singleuser:
  extraResource:
    limits:
      nvidia.com/gpu: 1
      manager.nvidia.com/memory: 7Gi
