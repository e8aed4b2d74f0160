"""`vgpu-demo`: shows on a simulated node how claims for GPU shares become limits inside containers."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
