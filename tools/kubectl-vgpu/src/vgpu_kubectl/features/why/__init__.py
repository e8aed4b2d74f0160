"""Why a pod waits for a GPU: the decisions behind `kubectl vgpu why`. Pure."""
