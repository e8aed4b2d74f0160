# Values for the Helm chart vllm-stack. See docs/use/recipes.md.
servingEngineSpec:
  strategy:
    type: Recreate  # a rolling update needs room for a second share
  modelSpec:
    - name: qwen
      repository: docker.io/vllm/vllm-openai
      tag: v0.35.0
      modelURL: Qwen/Qwen3-0.6B
      replicaCount: 1
      vllmConfig:
        gpuMemoryUtilization: 0.85  # of the share, not of the GPU
      resources:  # replaces requestCPU, requestMemory and requestGPU, which reads a size such as 8Gi as no GPU
        requests: {cpu: 1, memory: 8Gi}
        limits:
          nvidia.com/gpu: 1
          manager.nvidia.com/memory: 16Gi
