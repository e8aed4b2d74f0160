"""Registers the processes that use a vGPU, for the enforcement library inside each container."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working

# For `vgpu_daemon.keeper`. During a restart, clients wait on the sockets that dra-plugin keeps open.
IMPORT_AFTER_FORK = True
