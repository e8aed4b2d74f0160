"""A container that the runtime has created and lost holds its claim only if its program has started.

containerd leaks the `runc init` of such a container if kubelet is killed during the start (its issue 11037). kubelet kills that
process only after Unprepare.
"""

import json
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Manifest, PodManifest, Share, whole
from vgpu_testkit.containerd.vgpu_node import VgpuNode, leftovers, until

pytestmark = [
    pytest.mark.parametrize("containerd_process", ["1.7", "2", "newest"], indirect=True),  # CRI-O: see test_lasting
    pytest.mark.parametrize("result", [Share(request="gpu", device="vgpu-5"), whole("gpu", "gpu-5")], ids=["share", "whole GPU"]),
]

Runc = Callable[..., None]


@pytest.fixture
def runc(node: VgpuNode, tmp_path: Path) -> Iterator[Runc]:
    """Runs runc for one container, whose bundle is `tmp_path`. The container inherits runc's output, so that is no pipe."""
    program = shutil.which("runc", path="/usr/sbin:/usr/bin")

    def run(*arguments: str) -> None:
        command = [program, f"--root={tmp_path}/state", *arguments, "lost"]
        subprocess.run(command, cwd=tmp_path, stdin=subprocess.DEVNULL, check=True)

    yield run
    run("delete", "--force")


async def test_leaked_runc_init_does_not_block_unprepare(node: VgpuNode, runc: Runc, tmp_path: Path, result: Share) -> None:
    claim = await _lose_container(node, runc, tmp_path, result)

    await node.unprepare(claim)

    assert leftovers(node.stack) == []


async def test_lost_container_whose_program_runs_holds_its_claim(
    node: VgpuNode, runc: Runc, tmp_path: Path, result: Share
) -> None:
    claim = await _lose_container(node, runc, tmp_path, result)
    runc("start")
    await until((tmp_path / "rootfs/ran").exists, "the program runs")

    with pytest.raises(KubeletRefusal, match="of pod research/pod is still running"):
        await node.unprepare(claim)


async def _lose_container(node: VgpuNode, runc: Runc, bundle: Path, result: Share) -> Manifest:
    """Prepares a claim, and creates its container's process behind containerd's back, with containerd's spec."""
    pod, runtime = PodManifest(), node.containerd
    claim = await node.prepare(result, pods=(pod,))
    command = ("/bin/busybox", "sh", "-c", ": >/ran; exec /bin/busybox sleep 1000000")
    container = await node.cri.create_container(await node.run(pod), node.spec(claim, command=command))
    spec = json.loads(runtime.run("ctr", f"--address={runtime.socket}", "--namespace=k8s.io", "c", "info", "--spec", container))
    (bundle / "config.json").write_text(json.dumps(spec))
    (bundle / "rootfs/bin").mkdir(parents=True)
    shutil.copy("/bin/busybox", bundle / "rootfs/bin")
    runc("create", "--pid-file=pid")
    stat = Path(f"/proc/{(bundle / 'pid').read_text()}/stat")
    await until(lambda: stat.read_text().rpartition(") ")[2].startswith("S"), "runc init waits for its start")
    return claim
