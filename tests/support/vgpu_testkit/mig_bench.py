"""A node with a real dra-plugin without privileges and a real gpu-setup. Its first two H100 are in MIG mode."""

import asyncio
import re
import shutil
import uuid
from pathlib import Path

from vgpu_simulator import polling
from vgpu_simulator.node.folders import locked
from vgpu_simulator.node.manifests import Manifest, whole
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import DraBench, kubelet_claim
from vgpu_testkit.node.mig_driver import Instance, MigDriver
from vgpu_testkit.zygote.timers import NEVER_S

_TIMERS = {
    "vgpu_dra.claims.hardware.gpu_setup_client:_DEADLINE_S": NEVER_S,
    "vgpu_gpus.setup.watch:_FOLLOW_S": 0.02,
    gpu_setup.STATUS_AGE: NEVER_S,
}


class MigBench:
    """The test starts the services. `bench` needs a kubelet."""

    def __init__(self, bench: DraBench, *, native: Path, poll_s: float = 0.05) -> None:
        self.bench = bench
        self.driver = MigDriver(bench.node)
        self.gpus = self.driver.gpus[:2]
        for gpu in self.gpus:
            bench.node.partition_gpu(gpu)
        self.setup = gpu_setup.make_gpu_setup(bench.node, proc_root=bench.host.proc_root, native=native, poll_s=poll_s)
        bench.dra.environment |= gpu_setup.peer_environment(bench.node) | {"VGPU_FEATURE_GATES": "DynamicMIG=true"}
        bench.dra.timers |= _TIMERS

    async def start(self) -> None:
        """Starts the services that do not run."""
        if self.setup.process is None or self.setup.has_ended:
            self.setup.start()
            await self.setup.ready()
        if self.bench.dra.process is None or self.bench.dra.has_ended:
            await self.bench.start()

    def kill(self) -> None:
        self.bench.dra.kill()
        self.setup.kill()

    def power_cycle(self) -> None:
        """Ends the services, and drops what a reboot drops: instances, CDI specs and gpu-setup's directory."""
        self.kill()
        self.driver.reset()
        shutil.rmtree(gpu_setup.directory(self.bench.node))
        for spec in self.bench.node.cdi_dir.iterdir():
            spec.unlink()
        self.bench.host.boot(str(uuid.uuid4()))

    def claim(self, name: str, *devices: str) -> Manifest:
        """A stored claim with one request for each device."""
        manifest = Manifest(name=name, shares=tuple(whole(f"r{number}", device) for number, device in enumerate(devices)))
        manifest.write(self.bench.claims)
        return manifest

    async def prepare(self, claim: Manifest) -> str:
        """The error, or an empty string."""
        return (await self.bench.answers_without_nri(kubelet_claim(claim)))[claim.uid].error

    async def unprepare(self, claim: Manifest) -> str:
        """The error, or an empty string."""
        return (await self.bench.unprepare_answers(kubelet_claim(claim)))[claim.uid]

    def devices(self) -> list[str]:
        """The names of all instances that the driver has, also of those without a compute instance."""
        return [self.name(instance) for instance in self.driver.instances()]

    def name(self, instance: Instance) -> str:
        return f"gpu-{self.gpus.index(instance.gpu)}-mig-{instance.profile_id}-{instance.start}-{instance.size}"

    def reachable(self, claim: Manifest) -> list[str]:
        """The instances whose two access nodes are in the claim's CDI devices, according to the driver's files."""
        nodes = {node["path"] for device in self.bench.cdi_devices(claim) for node in device["containerEdits"]["deviceNodes"]}
        with locked(self.bench.node.nvml_state.parent):  # the mock writes its state and the access files one after the other
            return [
                self.name(instance)
                for instance in self.driver.instances()
                if instance.uuid and self._access_nodes(instance) <= nodes
            ]

    async def until_devices(self, expected: list[str]) -> None:
        async def has_them() -> bool:
            return self.devices() == expected

        await polling.until(has_them)

    async def has_journal(self) -> bool:
        return bool(await asyncio.to_thread(gpu_setup.client(self.bench.node).claims))

    def _access_nodes(self, instance: Instance) -> set[str]:
        mig = self.bench.node.proc_root / f"driver/nvidia/capabilities/gpu{self.gpus.index(instance.gpu)}/mig"
        texts = [(mig / f"gi{instance.gpu_instance}" / name).read_text() for name in ("access", "ci0/access")]
        return {f"/dev/nvidia-caps/nvidia-cap{minor}" for text in texts for minor in re.findall(r"DeviceFileMinor: (\d+)", text)}
