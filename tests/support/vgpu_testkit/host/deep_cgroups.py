"""Cgroups nested so deep below a container's own cgroup that no path can name them."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path


class DeepCgroups:
    """Makes nested cgroups, as folders with a cgroup.procs each. `made` removes them at its end."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack

    def below(self, own: Path, levels: int, *, pid: int | None = None) -> None:
        """Makes `levels` cgroups below the folder `own`, with `pid` in the lowest."""
        # Not shutil.rmtree() later: it is recursive.
        self._stack.callback(subprocess.run, ["rm", "-rf", str(own / "deeper")], check=True)
        fd = os.open(own, os.O_RDONLY)
        for level in range(1, levels + 1):
            os.mkdir("deeper", dir_fd=fd)
            above, fd = fd, os.open("deeper", os.O_RDONLY, dir_fd=fd)
            os.close(above)
            procs = os.open("cgroup.procs", os.O_WRONLY | os.O_CREAT, 0o644, dir_fd=fd)
            if level == levels and pid is not None:
                os.write(procs, b"%d\n" % pid)
            os.close(procs)
        os.close(fd)


@contextmanager
def made() -> Iterator[DeepCgroups]:
    with ExitStack() as stack:
        yield DeepCgroups(stack)
