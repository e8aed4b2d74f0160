"""The MIG layouts that NVIDIA's mig-parted has by default for the simulated boards.

Source: github.com/NVIDIA/mig-parted, deployments/systemd/config-default.yaml at bd7160f4. `all-enabled` and `all-disabled` have
no devices, and are omitted.
"""

Layouts = dict[str, dict[str, int]]
"""The number of devices of each profile on one GPU, by mig-parted's name of the layout."""

_40_GB: Layouts = {
    "all-1g.5gb": {"1g.5gb": 7},
    "all-1g.5gb.me": {"1g.5gb+me": 1},
    "all-1g.10gb": {"1g.10gb": 4},
    "all-2g.10gb": {"2g.10gb": 3},
    "all-3g.20gb": {"3g.20gb": 2},
    "all-4g.20gb": {"4g.20gb": 1},
    "all-7g.40gb": {"7g.40gb": 1},
    "all-balanced": {"1g.5gb": 2, "2g.10gb": 1, "3g.20gb": 1},
}
_80_GB: Layouts = {
    "all-1g.10gb": {"1g.10gb": 7},
    "all-1g.10gb.me": {"1g.10gb+me": 1},
    "all-1g.20gb": {"1g.20gb": 4},
    "all-2g.20gb": {"2g.20gb": 3},
    "all-3g.40gb": {"3g.40gb": 2},
    "all-4g.40gb": {"4g.40gb": 1},
    "all-7g.80gb": {"7g.80gb": 1},
    "all-balanced": {"1g.10gb": 2, "2g.20gb": 1, "3g.40gb": 1},
}
_A30: Layouts = {
    "all-1g.6gb": {"1g.6gb": 4},
    "all-1g.6gb.me": {"1g.6gb+me": 1},
    "all-2g.12gb": {"2g.12gb": 2},
    "all-2g.12gb.me": {"2g.12gb+me": 1},
    "all-4g.24gb": {"4g.24gb": 1},
    "all-balanced": {"1g.6gb": 2, "2g.12gb": 1},
}
# By the fixture of `build_node`.
LAYOUTS = {"a100x4": _40_GB, "a100-80gbx1": _80_GB, "h100x8": _80_GB, "a30x1": _A30}

# Source: the output of `nvidia-smi mig -lgip`.
_IDS_80_GB = {"1g.10gb": 19, "1g.10gb+me": 20, "1g.20gb": 15, "2g.20gb": 14, "3g.40gb": 9, "4g.40gb": 5, "7g.80gb": 0}
PROFILE_IDS = {
    "a100x4": {"1g.5gb": 19, "1g.5gb+me": 20, "1g.10gb": 15, "2g.10gb": 14, "3g.20gb": 9, "4g.20gb": 5, "7g.40gb": 0},
    "a100-80gbx1": _IDS_80_GB,
    "h100x8": _IDS_80_GB,
    "a30x1": {"1g.6gb": 14, "1g.6gb+me": 21, "2g.12gb": 5, "2g.12gb+me": 6, "4g.24gb": 0},
}
