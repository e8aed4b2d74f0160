"""Explains one pod for `why` and `selftest`. It reads the cluster, and leaves the decisions to `vgpu_kubectl.features.why`."""
