"""The admission webhook: reports at `kubectl apply` what a node would reject later, and converts GPU resources to claims."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
