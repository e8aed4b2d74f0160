"""The tests' external library with faults that a check must find. Its source names them in calls of `has_defect`."""

from vgpu_testkit.node import external_library

# What the self-test can see of vgpu-manager's library at commit 3d7f66d. Source: its library/src/cuda_hook.c.
UPSTREAM_GAPS = (
    "array-2d-unlimited",
    "array-overcounted",
    "capture-hangs",
    "compute-graphs-after-256",
    "compute-loose",
    "graph-unlimited",
    "host-managed-unlimited",
    "oversubscription-skips-vmm",
    "pool-cache-counted",
)

_MARKER = b"vgpu-simulator defects:"


def with_faults(*faults: str) -> bytes:
    library, names = external_library.library(), f" {' '.join(faults)} ".encode()
    empty = _MARKER + bytes(len(names) + 1)
    assert library.count(empty) == 1
    return library.replace(empty, _MARKER + names + b"\0")
