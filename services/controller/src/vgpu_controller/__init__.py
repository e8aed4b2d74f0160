"""The controller: optional cluster-wide jobs for GPU pods that wait. It has an account of its own, apart from the webhook."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
