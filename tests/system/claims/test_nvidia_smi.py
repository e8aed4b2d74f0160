"""What people see of their GPUs when they run nvidia-smi in a container of a simulated node."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from vgpu_simulator.node.manifests import Consumer, Manifest, PodManifest, Share, whole
from vgpu_simulator.pods import ContainerSpec, ExecResult, Mount
from vgpu_simulator.runtime.images import glibc_files
from vgpu_simulator.runtime.processes import Isolation
from vgpu_simulator.runtime.runtime import StandInRuntime
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.messages import Mentions

pytestmark = pytest.mark.privileged

GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-00000000000"
POD = PodManifest(
    containers=tuple(Consumer(name=request, uses={"gpus": (request,)}) for request in ("share", "all", "part")),
)
CLAIM = Manifest(
    name="gpus",
    shares=(Share(request="share", device="vgpu-5", cores="30"), whole("all", "gpu-2"), whole("part", "gpu-3-mig-19-2-1")),
    reserved_for=(POD,),
)
SHARE = """\
+-----------------------------------------------------------------------------------------+
| NVIDIA-SMI 550.90.07              Driver Version: 550.90.07      CUDA Version: 12.4     |
|-----------------------------------------+------------------------+----------------------+
| GPU  Name                 Persistence-M | Bus-Id          Disp.A | Volatile Uncorr. ECC |
| Fan  Temp   Perf          Pwr:Usage/Cap |           Memory-Usage | GPU-Util  Compute M. |
|                                         |                        |               MIG M. |
|=========================================+========================+======================|
|   0  NVIDIA H100 80GB HBM3          On  |   00000000:C3:00.0 Off |                    0 |
| N/A   N/A    P0              N/A /  N/A |       0MiB /   8192MiB |      0%      Default |
|                                         |                        |             Disabled |
+-----------------------------------------+------------------------+----------------------+

+-----------------------------------------------------------------------------------------+
| Processes:                                                                              |
|  GPU   GI   CI        PID   Type   Process name                              GPU Memory |
|        ID   ID                                                               Usage      |
|=========================================================================================|
|  No running processes found                                                             |
+-----------------------------------------------------------------------------------------+
"""


class Containers:
    """Runs nvidia-smi, each time in a new container that uses one request of the claim."""

    def __init__(self, bench: DraBench, runtime: StandInRuntime) -> None:
        self._bench = bench
        self._runtime = runtime

    async def smi(self, request: str, *arguments: str) -> str:
        """What it printed."""
        assert self._bench.kubelet is not None
        devices = tuple(self._bench.kubelet.container_cdi_ids(CLAIM.uid, (request,)))
        return (await self.run(ContainerSpec(image="glibc", cdi_devices=devices), *arguments)).output_of("nvidia-smi")

    async def smi_without_gpu(self, *arguments: str) -> ExecResult:
        return await self.run(
            ContainerSpec(image="glibc", mounts=(Mount("/usr/bin/nvidia-smi", self._bench.node.smi),)), *arguments
        )

    async def run(self, spec: ContainerSpec, *arguments: str) -> ExecResult:
        container = await self._runtime.run_container(await self._runtime.run_pod(), spec)
        return await self._runtime.exec(container, "/usr/bin/nvidia-smi", *arguments)


@pytest.fixture
async def containers(bench: DraBench, short_dir: Path) -> AsyncIterator[Containers]:
    """On a node without NRI, where kubelet has prepared the claim."""
    bench.node.partition_gpu(f"{GPU}3", (19, 0), (19, 2))
    bench.dra.environment["VGPU_FEATURE_GATES"] = "NRISupport=false"
    POD.write(bench.claims)
    CLAIM.write(bench.claims)
    await bench.start()
    await bench.prepare(CLAIM)
    async with StandInRuntime(short_dir / "rt", cdi_dir=bench.node.cdi_dir, nri_socket=short_dir / "nri/nri.sock") as runtime:
        assert runtime.isolation is Isolation.NAMESPACES, "this test needs user namespaces"
        runtime.images.add("glibc", files=glibc_files(bench.node.smi))
        yield Containers(bench, runtime)


async def test_share_is_shown_as_a_gpu_with_the_memory_of_the_share(containers: Containers) -> None:
    _, warning, table = (await containers.smi("share")).split("\n", 2)

    assert warning == "These GPUs are SIMULATED: programs cannot compute on them."
    assert table == SHARE


async def test_only_the_devices_of_the_container_are_listed(containers: Containers) -> None:
    assert await containers.smi("share", "-L") == f"GPU 0: NVIDIA H100 80GB HBM3 (UUID: {GPU}5)\n"
    assert await containers.smi("all", "-L") == f"GPU 0: NVIDIA H100 80GB HBM3 (UUID: {GPU}2)\n"
    assert await containers.smi("part", "-L") == (
        f"GPU 0: NVIDIA H100 80GB HBM3 (UUID: {GPU}3)\n"
        "  MIG 1g.10gb     Device  0: (UUID: MIG-5e5a3bb1-7d0c-4d58-9c1a-001900020003)\n"
    )


async def test_mig_device_has_a_table_with_its_memory(containers: Containers) -> None:
    table = await containers.smi("part")

    assert "|                    N/A |     N/A      Default |\n" in table
    assert "|  0    9   0   0  |              0MiB /   9984MiB    | 16      0 |  1   0    1    0    1 |\n" in table


async def test_query_prints_the_fields_in_the_requested_order(containers: Containers) -> None:
    fields = "name,uuid,memory.total,memory.used,memory.free,utilization.gpu,index,driver_version"

    assert await containers.smi("share", f"--query-gpu={fields}", "--format=csv") == (
        "name, uuid, memory.total [MiB], memory.used [MiB], memory.free [MiB], utilization.gpu [%], index, driver_version\n"
        f"NVIDIA H100 80GB HBM3, {GPU}5, 8192 MiB, 0 MiB, 8192 MiB, 0 %, 0, 550.90.07\n"
    )
    assert await containers.smi("all", "--query-gpu=index,memory.total", "--format=csv,noheader,nounits") == "0, 81559\n"


async def test_container_without_a_gpu_has_no_nvml_and_unknown_arguments_are_rejected(containers: Containers) -> None:
    found = await containers.smi_without_gpu()
    rejected = await containers.smi_without_gpu("topo", "-m")

    assert (found.exit_code, found.stdout) == (12, Mentions("nvidia-smi cannot load NVML: libnvidia-ml.so.1"))
    assert (rejected.exit_code, rejected.stdout) == (2, "")
    assert rejected.stderr == "nvidia-smi: this stand-in for a simulated node does not know topo: see nvidia-smi --help\n"
