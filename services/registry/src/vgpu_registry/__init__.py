"""Registers the processes that use a vGPU, for the enforcement library inside each container."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
