# A model server on a share of a GPU. It requires KServe. See docs/use/recipes.md.
apiVersion: serving.kserve.io/v1beta1
kind: InferenceService
metadata:
  name: qwen
spec:
  predictor:
    model:
      modelFormat: {name: huggingface}
      storageUri: hf://Qwen/Qwen3-0.6B
      resources:
        limits:
          cpu: 1
          memory: 8Gi
          nvidia.com/gpu: 1  # selects the runtime's GPU image
          manager.nvidia.com/memory: 16Gi
