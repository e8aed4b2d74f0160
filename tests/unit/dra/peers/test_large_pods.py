"""Which pods fill the messages in which containerd tells plug-ins of its containers."""

from pathlib import Path

import pytest

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra.peers import large_pods
from vgpu_dra.peers.large_pods import LargePods
from vgpu_state.ids import PodUid

A, B, C = (PodUid(f"{letter * 8}-54f1-4c86-9b57-2f1d2b8f4c11") for letter in "abc")
MIB = 1 << 20


@pytest.mark.parametrize(
    ("containers", "suspects"),
    [
        ([], ()),
        ([(A, MIB)] * 3, ()),
        ([(A, 1_800_000)] * 3, (A,)),
        ([(B, 1_000_000), (A, 1_800_000), (C, 4000), (A, 1_000_000)], (A, B)),
        ([(A, 400_000)] * 100, ()),
        ([(A, 500_000), (B, 600_000)] * 4, (B, A)),
    ],
)
def test_suspects_are_the_pods_of_the_containers_that_fill_a_message(
    containers: list[tuple[PodUid, int]], suspects: tuple[PodUid, ...]
) -> None:
    assert large_pods.plan_suspects(containers) == suspects


def run(proc: Path, pid: int, pod: PodUid, container: str, *, environment_bytes: int = 100) -> None:
    """A process that was started with that much environment."""
    folder = proc / str(pid)
    folder.mkdir(parents=True)
    (folder / "cgroup").write_text(f"0::/kubepods/burstable/pod{pod}/{container * 64}\n")
    (folder / "status").write_text(f"Name:\tx\nVmData:\t 9999999 kB\nVmStk:\t {environment_bytes >> 10} kB\n")
    (folder / "mountinfo").write_text("")


def test_pod_is_found_by_the_beginning_of_its_containers(tmp_path: Path) -> None:
    for pid, container in ((41, "1"), (42, "2"), (43, "3")):
        run(tmp_path, pid, A, container, environment_bytes=1_800_000)
    run(tmp_path, 50, B, "4")
    run(tmp_path, 51, B, "4", environment_bytes=8_000_000)  # the container's own doing: containerd tells only of its beginning

    assert LargePods(Procfs(proc_root=tmp_path, cgroup_root=tmp_path)).find() == (A,)


def test_pod_with_very_many_mounts_is_found(tmp_path: Path) -> None:
    run(tmp_path / "proc", 41, A, "1")
    (tmp_path / "proc/41/mountinfo").write_text("x" * 5_000_000)

    assert LargePods(Procfs(proc_root=tmp_path / "proc", cgroup_root=tmp_path)).find() == (A,)
