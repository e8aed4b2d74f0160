"""Which cgroup.kill is written. The cgroups are plain directories; tests/vm has the kernel's."""

import errno
import os
from dataclasses import replace

import pytest

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra.overruns.kill import check_killable, kill_container
from vgpu_simulator.host.fake_host import HostFiles
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.dra.values import BINDING, OTHER_ID, OTHER_POD, POD, RUNTIME_ID

POD_CGROUP = f"/kubepods/burstable/pod{POD.uid}"
STARTED = replace(BINDING, cgroup=f"{POD_CGROUP}/{RUNTIME_ID}")


@pytest.fixture
def killed(node):
    """Runs the container beside two others, and returns a function that lists the killed cgroups."""
    node.run_container(RUNTIME_ID, POD, [41])
    node.run_container(OTHER_ID, POD, [51])
    node.run_container(OTHER_ID, OTHER_POD, [61])
    for directory in [path for path in node.cgroups.rglob("*") if path.is_dir()]:
        (directory / "cgroup.kill").touch()
    return lambda: [f"/{file.parent.relative_to(node.cgroups)}" for file in node.cgroups.rglob("cgroup.kill") if file.read_text()]


@pytest.mark.parametrize("recorded", [STARTED.cgroup, f"/../../pod{POD.uid}/{RUNTIME_ID}"], ids=["absolute", "cgroup namespace"])
def test_only_the_containers_own_cgroup_is_killed(node, killed, recorded):
    assert kill_container(node.procfs, replace(BINDING, cgroup=recorded))

    assert killed() == [STARTED.cgroup]
    assert (node.cgroups / STARTED.cgroup[1:] / "cgroup.kill").read_text() == "1"


@pytest.mark.parametrize(
    "recorded", ["", "/kubepods", POD_CGROUP, f"{POD_CGROUP}/{OTHER_ID}", f"/kubepods/burstable/pod{OTHER_POD.uid}/{OTHER_ID}"]
)
def test_any_other_recorded_cgroup_is_rejected(node, killed, recorded):
    with pytest.raises(PreconditionFailed, match="is not that of container train"):
        kill_container(node.procfs, replace(BINDING, cgroup=recorded))

    assert killed() == []


def test_container_that_has_exited_is_not_killed(node, killed):
    node.run_container(RUNTIME_ID, POD, [])

    assert not kill_container(node.procfs, STARTED)
    assert killed() == []


def test_check_kills_nothing(node, killed):
    check_killable(node.procfs, STARTED, component="borrowing")

    assert killed() == []
    assert kill_container(node.procfs, STARTED)


def test_container_whose_cgroup_cannot_be_read_is_not_killable(node, killed, monkeypatch):
    def stat_unreadable(path, *arguments, real=os.stat, **options):
        if RUNTIME_ID in str(path):
            raise OSError(errno.EACCES, "Permission denied")
        return real(path, *arguments, **options)

    monkeypatch.setattr(os, "stat", stat_unreadable)

    with pytest.raises(PreconditionFailed, match=r"the cgroup of container train .* cannot be read"):
        check_killable(node.procfs, STARTED, component="borrowing")


def test_node_without_cgroup_kill_is_told_what_it_needs(node):
    node.run_container(RUNTIME_ID, POD, [41])

    with pytest.raises(PreconditionFailed, match=r"needs cgroup v2 and Linux 5\.14"):
        kill_container(node.procfs, STARTED)

    assert list(node.cgroups.rglob("cgroup.kill")) == []


def test_read_only_mount_names_the_component(node, killed, monkeypatch):
    def open_read_only(path, flags, *arguments, real=os.open, **options):
        if flags & os.O_WRONLY:
            raise OSError(errno.EROFS, "Read-only file system")
        return real(path, flags, *arguments, **options)

    monkeypatch.setattr(os, "open", open_read_only)

    with pytest.raises(PreconditionFailed, match="Read-only file system; add components/stop-overruns"):
        kill_container(node.procfs, STARTED)


@pytest.mark.parametrize("recorded", [STARTED.cgroup, f"/../../pod{POD.uid}/{RUNTIME_ID}"], ids=["absolute", "cgroup namespace"])
def test_hybrid_node_needs_the_container_in_its_unified_tree(tmp_path, recorded):
    host, binding = HostFiles(tmp_path, hierarchies=("memory", "unified")), replace(BINDING, cgroup=recorded)
    procfs = Procfs(proc_root=host.proc_root, cgroup_root=host.cgroup_root)
    in_v1, in_unified = (tree / STARTED.cgroup[1:] for tree in host.cgroup_trees)
    in_v1.mkdir(parents=True)
    (in_v1 / "cgroup.procs").write_text("41\n")
    with pytest.raises(PreconditionFailed, match=r"/unified/kubepods/.*needs cgroup v2"):
        check_killable(procfs, binding, component="borrowing")
    in_unified.mkdir(parents=True)
    (in_unified / "cgroup.kill").touch()

    assert kill_container(procfs, binding)
    assert (in_unified / "cgroup.kill").read_text() == "1"
