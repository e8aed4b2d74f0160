"""The cgroup of a test cluster, in a directory that looks like the cgroup v2 tree of a machine with systemd."""

import os
from pathlib import Path

import pytest

from vgpu_simulator.cluster import cgroups
from vgpu_simulator.host import cgroup_trees


@pytest.mark.parametrize(
    ("available", "written"),
    [
        ("cpuset cpu io memory hugetlb pids rdma misc", "+cpuset +cpu +memory +hugetlb +pids"),
        ("cpu memory pids", "+cpu +memory +pids"),
    ],
)
def test_cluster_gets_each_controller_that_kubelet_requires(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, available: str, written: str
) -> None:
    monkeypatch.setattr(cgroup_trees, "_ROOT", tmp_path)
    (tmp_path / "cgroup.controllers").write_text(f"{available}\n")
    (tmp_path / "cgroup.subtree_control").write_text("memory pids\n")

    cgroups.make("cluster")

    assert (tmp_path / "cgroup.subtree_control").read_text() == written


@pytest.fixture
def signalled(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Records the PIDs that get a signal, beside a container with one process in our PID namespace and one outside it."""
    monkeypatch.setattr(cgroup_trees, "_ROOT", tmp_path)
    (tmp_path / "cgroup.controllers").touch()
    container = tmp_path / "cluster/kubepods/pod1/app"
    container.mkdir(parents=True)
    (container / "cgroup.procs").write_text("0\n41\n")
    pids: list[int] = []
    monkeypatch.setattr(os, "kill", lambda pid, _: pids.append(pid))
    return pids


def test_killing_a_container_does_not_signal_our_own_process_group(signalled: list[int]) -> None:
    cgroups.kill_container("cluster", "app")

    assert signalled == [41]


def test_removing_a_cgroup_does_not_signal_our_own_process_group(tmp_path: Path, signalled: list[int]) -> None:
    with pytest.raises(TimeoutError, match="cluster still holds processes"):
        cgroup_trees.remove([tmp_path / "cluster"], within_s=0)

    assert set(signalled) == {41}
