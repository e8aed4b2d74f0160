"""The privileged pod that runs the MPS control daemons, for claims and for device-plugin's resources."""

import vgpu_state  # noqa: F401 - its import keeps the released names of this package working
