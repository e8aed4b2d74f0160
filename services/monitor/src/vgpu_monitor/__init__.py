"""Reports each container's GPU allocation and usage on a node. It only observes."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working

# For `vgpu_daemon.keeper`. No pod waits for a restart of the monitor, so it saves the memory that a fast restart costs.
IMPORT_AFTER_FORK = True
