"""Infrastructure that all vGPU services share: startup, options, logging, gRPC, HTTP and kernel interfaces."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
