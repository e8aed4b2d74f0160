"""Gives each vGPU container its partition while the container runtime creates it."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working

# For `vgpu_daemon.keeper`. The standby instance takes over while this one restarts.
IMPORT_AFTER_FORK = True
