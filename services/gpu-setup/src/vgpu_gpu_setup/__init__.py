"""The privileged process that creates MIG instances and sets time slices for dra-plugin."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
