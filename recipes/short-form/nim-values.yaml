# Values for NVIDIA's Helm chart nim-llm, whose defaults have nvidia.com/gpu: 1. See docs/use/recipes.md.
resources:
  limits:
    manager.nvidia.com/memory: 24Gi
