"""The cgroup of a test cluster, in a directory that looks like the cgroup v2 tree of a machine with systemd."""

from __future__ import annotations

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
