# A PyTorch job on a share of a GPU. It requires Kubeflow Trainer and its runtimes. See docs/use/recipes.md.
apiVersion: trainer.kubeflow.org/v1alpha1
kind: TrainJob
metadata:
  name: shares
spec:
  runtimeRef: {name: torch-distributed}
  trainer:
    command: [torchrun, --no-python, python, -c, "import torch; print(torch.cuda.mem_get_info())"]
    resourcesPerNode:
      limits:
        nvidia.com/gpu: 1  # without it, Trainer starts one process per CPU
        manager.nvidia.com/memory: 16Gi
