"""In a nested PID namespace, the kernel modules and the PIDs that they report decide whether limits can hold."""

from pathlib import Path

import pytest

from vgpu_gpus.inventory import Inventory
from vgpu_gpus.node_pids import NodePids
from vgpu_gpus.process_view import ProcessView
from vgpu_gpus.readings import GpuSnapshot
from vgpu_state.errors import PreconditionFailed

HOST, HIDDEN, OWN = ProcessView.HOST_PIDS, ProcessView.HIDDEN_PIDS, ProcessView.OWN_PIDS
CUDA, CUDA_THREAD, SHELL, MISSING = 215, 216, 237, 8131


@pytest.fixture
def pids(tmp_path: Path) -> NodePids:
    """As in the kernel's /proc, a thread's ID also opens a directory, which lists all threads of its process."""
    cuda = {CUDA: "python3", CUDA_THREAD: "cuda-EvtHandlr"}
    for pid, group, threads in ((CUDA, CUDA, cuda), (CUDA_THREAD, CUDA, cuda), (SHELL, SHELL, {SHELL: "sh"})):
        for thread, name in threads.items():
            (tmp_path / f"{pid}/task/{thread}").mkdir(parents=True)
            (tmp_path / f"{pid}/task/{thread}/comm").write_text(f"{name}\n")
        (tmp_path / f"{pid}/status").write_text(f"Name:\t{threads[pid]}\nTgid:\t{group}\nPid:\t{pid}\n")
    return NodePids(driver_root=tmp_path, proc_root=tmp_path, is_nested=True)


def poll(pids: NodePids, *users: int, view: ProcessView = HOST, version: str = "580.95.05") -> Inventory:
    inventory = Inventory(gpus=(), driver_version=version, cuda_version=None, process_view=view)
    return pids.correct(GpuSnapshot(inventory=inventory, users=frozenset(users))).inventory


@pytest.mark.parametrize("users", [(), (MISSING,), (SHELL,), (CUDA_THREAD,)])
def test_machines_pids_are_hidden_without_evidence(pids: NodePids, users: tuple[int, ...]) -> None:
    with pytest.raises(PreconditionFailed) as rejection:
        poll(pids, *users).check_reports_memory()

    assert str(rejection.value) == (
        "this node runs in a nested PID namespace, and cannot see the PIDs that the kernel modules of GPU driver 580.95.05 are "
        "expected to report, so memory limits cannot be enforced; install the open kernel modules of driver 570.148.08, "
        "575.57.08, 580 or a later release of these branches, or run the node in the machine's PID namespace (on Talos, set "
        "workloadIsolation: false, and reboot): docs/operate/requirements.md#nested-pid-namespaces"
    )


def test_reported_cuda_process_is_evidence_until_the_driver_changes(pids: NodePids) -> None:
    views = [poll(pids), poll(pids, CUDA), poll(pids), poll(pids, version="595.91.07")]

    assert [inventory.process_view for inventory in views] == [HIDDEN, OWN, OWN, HIDDEN]


def test_evidence_survives_an_exit_but_not_a_pid_that_stays_missing(pids: NodePids) -> None:
    polls = [(CUDA,), (MISSING,), (), (MISSING,), (MISSING, CUDA), (MISSING,), ()]

    assert [poll(pids, *users).process_view for users in polls] == [OWN, OWN, OWN, OWN, OWN, HIDDEN, HIDDEN]


@pytest.mark.parametrize("view", [OWN, ProcessView.THREAD_IDS, ProcessView.NO_MEMORY])
def test_open_modules_keep_their_view(pids: NodePids, view: ProcessView) -> None:
    assert [poll(pids, MISSING, view=view).process_view for _ in range(2)] == [view, view]


def test_node_in_the_machines_namespace_keeps_its_view(tmp_path: Path) -> None:
    assert poll(NodePids(driver_root=tmp_path, proc_root=tmp_path, is_nested=False), MISSING).process_view is HOST


def test_simulated_driver_ignores_the_machines_real_module(pids: NodePids, tmp_path: Path) -> None:
    (tmp_path / "sys/module").mkdir(parents=True)

    assert poll(pids).process_view is OWN
