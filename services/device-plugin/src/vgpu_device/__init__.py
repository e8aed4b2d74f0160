"""Serves kubelet's Device Plugin API: the GPUs that pods request as `nvidia.com/gpu`."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
