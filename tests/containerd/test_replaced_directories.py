"""A directory of the host that is removed, or replaced, while a container has it mounted: what is seen, and what mends it."""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from vgpu_daemon.kernel.host_directories import HostDirectories
from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.pods import ContainerSpec, Mount
from vgpu_state.mountinfo import MountEntry, parse_mountinfo


def _make_anew(directory: Path) -> None:
    shutil.rmtree(directory)
    directory.mkdir()


def _rename_and_make_anew(directory: Path) -> None:
    directory.rename(directory.with_name("old"))
    directory.mkdir()


@pytest.mark.parametrize("replace", [_make_anew, _rename_and_make_anew, shutil.rmtree])
async def test_a_replaced_directory_is_noticed_and_a_restart_of_the_container_mounts_the_new_one(
    cri: Cri, tmp_path: Path, replace: Callable[[Path], None]
) -> None:
    """As kubelet restarts a container: in the same sandbox, with the same volumes. containerd makes a directory that is gone."""
    shared = tmp_path / "cdi"
    shared.mkdir()
    mounts = (Mount(container_path="/cdi", host_path=shared),)
    pod = await cri.run_pod()
    first = await cri.run_container(pod, ContainerSpec(mounts=mounts))
    seen = await _seen_by(cri, first)
    assert seen.fault() is None

    replace(shared)

    assert (seen.fault() or "").startswith("/cdi: the host's directory")
    await cri.stop(first)
    second = await cri.run_container(pod, ContainerSpec(mounts=mounts, attempt=1))
    assert (await _seen_by(cri, second)).fault() is None
    await cri.sh(second, "echo new > /cdi/claim.json")
    assert (shared / "claim.json").read_text() == "new\n"


async def _seen_by(cri: Cri, container: str) -> HostDirectories:
    table = Path(f"/proc/{(await cri.status(container)).pid}/mountinfo")

    def mounts() -> Sequence[MountEntry]:
        return parse_mountinfo(table.read_text())

    return HostDirectories(lambda: (Path("/cdi"),), mounts=mounts)
