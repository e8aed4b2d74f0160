"""The GPU memory limit in the container's own cgroup. Nothing here writes to it."""

import os
from pathlib import Path

from vgpu_daemon.kernel import dmem
from vgpu_state.files.selftest_trials import CgroupResult

_MOUNT = Path("/sys/fs/cgroup")


def find_own() -> Path:
    """Returns this container's cgroup directory. That is the mount's root, unless it shares the host's cgroup namespace."""
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    return _MOUNT / next((line.removeprefix("0::/") for line in lines if line.startswith("0::/")), "")


def read_limit(cgroup_dir: Path) -> CgroupResult:
    if (region := _limited_region(cgroup_dir)) is None:
        return CgroupResult()
    return CgroupResult(
        limit_bytes=dmem.read_limits(cgroup_dir).get(region) or 0,
        is_writable=os.access(cgroup_dir / "dmem.max", os.W_OK),
        is_mount_writable=not os.statvfs(cgroup_dir).f_flag & os.ST_RDONLY,
    )


def read_usage_bytes(cgroup_dir: Path) -> int:
    return dmem.read_usage(cgroup_dir).get(_limited_region(cgroup_dir) or "", 0)


def _limited_region(cgroup_dir: Path) -> str | None:
    """Returns the first NVIDIA region that has a limit. There is at most one, because the container has one GPU."""
    return next((name for name, limit in dmem.read_limits(cgroup_dir).items() if limit and name.startswith("nvidia/")), None)
