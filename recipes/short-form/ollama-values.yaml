# Values for the Helm chart otwld/ollama. See docs/use/recipes.md.
ollama:
  gpu:
    enabled: true  # adds nvidia.com/gpu: 1 and its toleration
resources:
  limits:
    manager.nvidia.com/memory: 8Gi
