"""NVIDIA's catalog of XIDs (driver error codes), as data: the action that each XID requires.

Source: NVIDIA, "Analyzing Xid Errors with the Xid Catalog" (docs.nvidia.com/deploy/xid-errors/analyzing-xid-catalog.html), the
column "Immediate Action", as of 2025-10-29. To take up a newer one, compare the sets below with that column.

The sets leave out an XID whose remedy depends on more than its number. These are 74 and 144 to 150 (NVLink), 78 (software of a
virtual GPU), 159, and those that NVIDIA lists as unused or without an action.
"""

from enum import Enum


class Remedy(Enum):
    """The action that resolves an XID. REPAIR is a reboot, or an inspection of the machine."""

    NOTHING = "nothing"
    RESTART_APPLICATION = "restart of the application"
    RESET_GPU = "reset of the GPU"
    REPAIR = "reboot or repair"


CONTAINED_MEMORY_ERROR = 94
"""A memory error that terminated only the processes whose memory it affected."""

MEMORY_ERRORS = frozenset({48, 171, 172})
"""Uncorrectable memory errors. Another XID gives their scope: 94 the processes of one container, 95 the GPU."""

_XIDS: dict[Remedy, tuple[int | range, ...]] = {
    # 45 is the clean-up after another XID, and 154 says that the driver's recovery action has changed, which is read separately.
    Remedy.NOTHING: (14, 37, 38, 43, 44, 45, 63, 66, 67, 92, 93, range(106, 109), 121, 137, 141, range(152, 155), 157, 160, 161),
    Remedy.RESTART_APPLICATION: (
        *(8, 11, 13, 25, 31, 32, range(39, 42), 60, range(68, 73), range(75, 78), 80, range(82, 87), 88, 89),
        *(CONTAINED_MEMORY_ERROR, range(96, 106), range(126, 136), 139),
    ),
    Remedy.RESET_GPU: (46, 62, 64, 95, 109, 110, 119, 120, 136, 140, 143, 155, 156, 158),
    Remedy.REPAIR: (54, 79, 151),
}
REMEDIES: dict[int, Remedy] = {
    code: remedy
    for remedy, entries in _XIDS.items()
    for entry in entries
    for code in (entry if isinstance(entry, range) else (entry,))
}
"""The remedy of each XID of the catalogue that has one."""
