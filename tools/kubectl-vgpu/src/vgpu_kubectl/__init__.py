"""`kubectl vgpu`: shows GPU allocation and usage, and why a pod waits. It needs only the user's kubectl and permissions."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
