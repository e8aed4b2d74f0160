"""Pods on a `Card`, each with one claim, and with a program of `vgpu_testkit.library.program` as its only container."""

import json
import os
import shlex
import sys
import textwrap
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vgpu_simulator.kubelet.values import Claim, KubeletRefusal
from vgpu_simulator.node.manifests import Consumer, Manifest, PodManifest, Share, whole
from vgpu_simulator.pods import ContainerSpec, ContainerState, Mount, Pod
from vgpu_testkit.containerd.vgpu_node import DRIVER, VgpuNode, until
from vgpu_testkit.gpu import client, host_image
from vgpu_testkit.gpu.card import Card
from vgpu_testkit.library import program


@dataclass(frozen=True, slots=True, kw_only=True)
class CudaPod:
    """A running pod. `pid` is its program's on the machine. That reads and writes files in `folder`."""

    node: VgpuNode
    claim: Manifest
    pod: Pod
    container: str
    pid: int
    folder: Path

    async def __call__(self, code: str) -> Any:
        """Returns the value of the code's last expression."""
        count = len(self._read_answers())

        async def has_answered() -> bool:
            has_ended = await self.read_exit_code() is not None
            assert not has_ended, f"the program has exited: {(self.folder / 'errors').read_text()}"
            return len(self._read_answers()) > count

        pipe = os.open(self.folder / "in", os.O_RDWR)  # with O_RDWR, it need not have a reader yet
        try:
            os.write(pipe, f"{json.dumps(textwrap.dedent(code))}\n".encode())
            await until(has_answered, f"an answer to {code[-80:]!r}")
        finally:
            os.close(pipe)
        return json.loads(self._read_answers()[count])

    async def read_exit_code(self) -> int | None:
        status = await self.node.cri.status(self.container)
        return None if status.state is ContainerState.RUNNING else status.exit_code

    async def read_smi(self) -> list[int]:
        """Returns the total and the used MiB that nvidia-smi shows in the container."""
        output = await self.run("nvidia-smi", "--query-gpu=memory.total,memory.used", "--format=csv,noheader,nounits")
        return [int(figure) for figure in output.split(",")]

    async def run(self, *command: str) -> str:
        """Returns the output of a further program in the container, which must succeed."""
        return (await self.node.cri.exec(self.container, *command, timeout_s=90)).output_of(shlex.join(command))

    def _read_answers(self) -> list[str]:
        return (self.folder / "out").read_text().split("\n")[:-1]


@dataclass(frozen=True, slots=True, kw_only=True)
class Pods:
    """Starts pods on a node. Their files are below `folder`."""

    card: Card
    node: VgpuNode
    image: host_image.HostImage
    folder: Path

    def share(self, mib: int, *, request: str = "gpu") -> Share:
        return Share(request=request, device=f"v{self.card.machine.gpu.whole_device}", memory=f"{mib}Mi", cores="25")

    def whole_gpu(self) -> Share:
        return whole("gpu", self.card.machine.gpu.whole_device)

    async def prepare(self, claim: Manifest) -> None:
        """Prepares a claim. Like kubelet, it retries after a rejection."""
        claim.write(self.node.manifests)
        rejections: list[str] = []

        async def is_prepared() -> bool:
            try:
                await self.node.kubelet.prepare(DRIVER, [Claim(namespace=claim.namespace, name=claim.name, uid=claim.uid)])
            except KubeletRefusal as rejection:
                rejections.append(str(rejection))
                return False
            return True

        try:
            await until(is_prepared, f"claim {claim.name} is prepared", timeout_s=15)
        except TimeoutError as exc:
            exc.add_note(rejections[-1])
            raise

    async def start(self, name: str, device: Share, *, max_mib: int = 0, **container: Any) -> CudaPod:
        """Starts a pod whose program has not initialized CUDA. `container` are fields of ContainerSpec."""
        manifest = PodManifest(name=name, containers=(Consumer(uses={name: ()}),))
        annotations = {f"{DRIVER}/max-memory": f"{max_mib}Mi"} if max_mib else {}
        claim = Manifest(name=name, shares=(device,), annotations=annotations, reserved_for=(manifest,))
        manifest.write(self.node.manifests)
        await self.prepare(claim)
        pod, folder = await self.node.run(manifest), _make_files(self.folder / name)
        container_id = await self.node.cri.run_container(pod, self._plan_container(claim, folder, container))
        pid = (await self.node.cri.status(container_id)).pid
        started = CudaPod(node=self.node, claim=claim, pod=pod, container=container_id, pid=pid, folder=folder)
        await started(client.NAMES)
        return started

    def _plan_container(self, claim: Manifest, folder: Path, asked: dict[str, Any]) -> ContainerSpec:
        python = shlex.join([os.path.realpath(sys.executable), "-SPB", program.__file__])
        return self.node.spec(
            claim,
            image=host_image.NAME,
            command=("/bin/sh", "-c", f"exec {python} <>/io/in >>/io/out 2>>/io/errors"),
            env={"PATH": "/usr/sbin:/usr/bin:/bin", "HOME": "/tmp"},
            mounts=(*self.image.mounts, Mount("/io", folder)),
            **asked,
        )


def _make_files(folder: Path) -> Path:
    folder.mkdir()
    os.mkfifo(folder / "in")
    for name in ("in", "out", "errors"):
        (folder / name).touch()
        (folder / name).chmod(0o666)
    return folder
