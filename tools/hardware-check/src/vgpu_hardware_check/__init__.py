"""`vgpu-demo --hardware`: checks a real GPU without a cluster. See docs/operate/hardware-check.md."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
