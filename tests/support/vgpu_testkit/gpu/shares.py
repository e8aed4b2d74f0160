"""Puts the container of the library's tests on a `Card`, with the shipped library and the front over the card's driver."""

import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from vgpu_dra.library.builtin_files import built_folder
from vgpu_state import container_abi
from vgpu_testkit.gpu.card import Card
from vgpu_testkit.library.container import Container, mount_front

FRAMEWORKS_PYTHON = os.environ.get("VGPU_FRAMEWORKS_PYTHON", "python3")
"""The Python that has PyTorch and the other frameworks."""


@contextmanager
def open_share(card: Card, folder: Path, *, mib: int = 4096, cores: int = 0) -> Iterator[Container]:
    """Yields a container with a share of the card. Its files are in a new directory below `folder`."""
    with _open(card, folder, built_folder()) as container:
        mount_front(container.driver.folder)
        inventory = card.machine.snapshot.inventory
        container.set_limits(
            {card.machine.gpu.index % container_abi.MAX_DEVICES: container.slot(mib, cores=cores)},
            mode=container_abi.CompatibilityMode.CGROUP_V2.number(sees_own_pids=inventory.has_own_pids),
            driver_version=inventory.driver_version,
            cuda_version=inventory.cuda_version,
        )
        yield container


@contextmanager
def open_bare(card: Card, folder: Path) -> Iterator[Container]:
    """Yields the same container without the library, for comparisons."""
    with _open(card, folder, None) as container:
        yield container


def read_result(process: subprocess.Popen[str], *, timeout_s: float = 100) -> Any:
    """Waits for a program that must succeed, and returns the last object that it printed as a line of JSON."""
    output, errors = process.communicate(timeout=timeout_s)
    assert process.returncode == 0, f"the program exited with {process.returncode}:\n{output[-1000:]}\n{errors[-3000:]}"
    return json.loads([line for line in output.splitlines() if line.startswith("{")][-1])


@contextmanager
def _open(card: Card, folder: Path, library: Path | None) -> Iterator[Container]:
    own = Path(tempfile.mkdtemp(dir=folder))
    driver = SimpleNamespace(folder=own / "driver", uuids=[card.machine.gpu.uuid])
    driver.folder.mkdir()
    for file in (card.machine.library_dir / "libcuda.so.1", *card.machine.library_dir.glob("libnvidia-*")):
        (driver.folder / file.name).symlink_to(file)
    (driver.folder / "libcuda.so").symlink_to("libcuda.so.1")
    with closing(Container(own / "root", driver, library)) as container:
        for entry in Path("/etc").iterdir():  # frameworks look up the user and the host name
            if str(entry) != container_abi.PRELOAD_LIST and not os.path.lexists(container.path(str(entry))):
                container.path(str(entry)).symlink_to(f"/host{entry}")
        container.env = card.env | {
            "PATH": f"{card.env.get('PATH', os.defpath)}:/usr/sbin:/sbin",
            "LD_LIBRARY_PATH": f"{driver.folder}:{card.env['LD_LIBRARY_PATH']}",
            "HOME": "/tmp",
            "TMPDIR": "/tmp",
        }
        yield container
