"""Serves kubelet; sole writer of the claims/ tree."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
