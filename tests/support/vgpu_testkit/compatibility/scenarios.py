"""The workloads whose stored state is in tests/compatibility/stored. Each runs against the dra-plugin of a commit."""

import asyncio
import json
import os
import shutil
import sys
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon, make_monitor
from vgpu_simulator.node.manifests import Consumer, Manifest, PodManifest, whole
from vgpu_state.container_abi import LEDGER
from vgpu_testkit import gpu_setup, sharing
from vgpu_testkit.compatibility import commits
from vgpu_testkit.device.mps import MpsPod
from vgpu_testkit.dra import driver_limits
from vgpu_testkit.dra.bench import DRIVER, Container, DraBench, half_a_gpu, kubelet_claim
from vgpu_testkit.dra.calls import STOPPED
from vgpu_testkit.dra.extensions import HOTPLUG, extension, run_unprivileged
from vgpu_testkit.library.container import Container as LibraryContainer
from vgpu_testkit.library.container import Driver


def _claim(number: int, name: str) -> Manifest:
    return half_a_gpu(name, device=f"vgpu-{number}", uid=f"{number}f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")


TRAIN, SERVE, BOTH, WARM = (
    Container(name=name, requests=("gpu",), pid=4_000_000 + n) for n, name in enumerate(("train", "serve", "both", "warm"))
)
POD = PodManifest(name="two-workers-0", uid=WARM.pod_uid, containers=(Consumer(name="warm", uses={"eager": ()}),))

SHARE, HOME, FURTHER = _claim(0, "share"), _claim(4, "home"), _claim(5, "further")
MIXED = replace(
    _claim(1, "mixed"),
    shares=(*_claim(1, "mixed").shares, whole("whole", "gpu-2"), whole("slice", "gpu-3-mig-19-2-1")),
    annotations={"nvidia.com/vgpu-compute-policy": "balance"},
)
EAGER = _claim(6, "eager")
BORROWER = replace(
    _claim(0, "borrower"), uid="cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10", annotations={f"{DRIVER}/max-memory": "12Gi"}
)
SIDECAR = Container(name="sidecar", requests=("sidecar",), pid=4_000_005)
JOINED = replace(
    _claim(0, "joined"),
    uid="df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
    shares=(*_claim(0, "joined").shares, replace(_claim(1, "").shares[0], request="sidecar", device="vgpu-0", memory="1Gi")),
    annotations={
        f"{DRIVER}/request-annotations": json.dumps(
            {"sidecar": {f"{DRIVER}/vgpu-compute-policy": "balance", f"{DRIVER}/max-memory": "2Gi"}}
        )
    },
)
CGROUP_MODE = _claim(7, "cgroup-mode")
NOTEBOOK = Container(name="notebook", pid=4_000_004)
OPT_IN = replace(_claim(8, "opt-in"), shares=(HOTPLUG,))
RESIZE = extension("resize", device="vgpu-0", uid="af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")
ATTACH = extension("attach", device="vgpu-7", uid="bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10", container="notebook")
LEAN = driver_limits.memory_only(_claim(2, "lean"))
SET_UP = replace(
    _claim(9, "set-up"),
    shares=(
        whole("slice", "gpu-3-mig-9-4-4"),
        whole("sliced", "gpu-4"),
        whole("served", "gpu-5"),
        whole("all", "admin", has_admin_access=True),
    ),
    config=(
        sharing.config(sharing.time_slicing("Long"), "sliced"),
        sharing.config(sharing.mps(defaultActiveThreadPercentage=50, defaultPinnedDeviceMemoryLimit="10Gi"), "served"),
    ),
)

# nri-plugin and device-plugin write these files with the same calls.
_HANDOVER = """
import sys
from pathlib import Path
from vgpu_nri import wire
from vgpu_nri.containers import Stage
from vgpu_nri.ledger.files import ContainerFiles
from vgpu_nri.protocol.session import Session
from vgpu_nri.runtime.succession import _encode
from vgpu_state.objects.sharing import DaemonPlan, encode_plans
from vgpu_testkit.nri import messages

folder = Path(sys.argv[1])
(folder / "containers").mkdir(parents=True)
files = ContainerFiles(folder / "containers")
files.keep(wire.decode_start(messages.start().SerializeToString()).vgpu)
files.end("b" * 64, Stage.STOPPED)
files.end("c" * 64, Stage.REMOVED)
files.mark_delivered("d" * 64)
session = Session.resumed(
    is_synchronized=True, session_id=7, runtime_name="containerd", runtime_version="v2.1.9", synchronized_since=12
)
(folder / "session").write_bytes(_encode(session))
plan = DaemonPlan(gpus=("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000",), memory_mib=(20389,), thread_percent=25)
(folder / "mps-plans").write_bytes(encode_plans({"nvidia.com/gpu": plan}))
"""
_UNCLAIMED = """
import sys
from pathlib import Path
from vgpu_nri.containers import Pod, UnclaimedGpus
from vgpu_nri.ledger.files import ContainerFiles
from vgpu_nri.ledger.unclaimed import UnclaimedContainers

folder = Path(sys.argv[1])
folder.mkdir(parents=True, exist_ok=True)
pod = Pod(uid="0b7e4a1c-2f63-4d0e-9b5a-000000000000", namespace="team-a", name="train-0", runtime_handler="nvidia")
late = UnclaimedGpus(runtime_id="e" * 64, pod=pod, container="late", devices="all", is_too_late=True)
exporter = UnclaimedGpus(runtime_id="f" * 64, pod=pod, container="exporter", devices="0,1", only_monitors=True)
UnclaimedContainers(ContainerFiles(folder).unclaimed).add([late, exporter])
"""
# dra-plugin writes these files only with an API server.
_RATIOS = """
import sys
from pathlib import Path
from vgpu_dra.pools.policy import Ratios, encode_ratios  # the module that defines Ratios differs between releases

ratios = Ratios(cores_percent=300, memory_percent=200, pinned=(("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000", 100),))
Path(sys.argv[1]).write_bytes(encode_ratios(ratios))
"""
_KINDS = """
import sys
from pathlib import Path
from vgpu_dra.pools.policy import encode_kinds

Path(sys.argv[1]).write_bytes(encode_kinds(frozenset({"vgpu"})))
"""


def dra_plugin_from(code: Path, bench: DraBench) -> Any:
    """The bench's dra-plugin, run from an unpacked commit. It is executed, because a fork would have today's modules."""
    environment = {"PYTHONPATH": ":".join(map(str, [*code.glob("*/*/src"), commits.REPOSITORY / "tests/support"]))}
    values = {field.name: getattr(bench.dra, field.name) for field in fields(Daemon)}
    return replace(Daemon(**values), environment=bench.dra.environment | environment)


def furnish(bench: DraBench) -> None:
    """Creates the MIG device and the API objects that the scenarios use."""
    bench.node.partition_gpu("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000003", (19, 2))
    for manifest in (SHARE, MIXED, HOME, FURTHER, EAGER, CGROUP_MODE, OPT_IN, RESIZE, ATTACH, LEAN, SET_UP, BORROWER, JOINED):
        replace(manifest, reserved_for=(POD,)).write(bench.claims)


def use_device_setup(bench: DraBench) -> Daemon:
    """Configures dra-plugin for gpu-setup and MPS. Returns gpu-setup, of the same commit, which the caller starts."""
    setup = gpu_setup.make_gpu_setup(bench.node, proc_root=bench.host.proc_root, native=commits.REPOSITORY / "build/native")
    code = {name: value for name, value in bench.dra.environment.items() if name == "PYTHONPATH"}
    bench.dra.environment |= gpu_setup.peer_environment(bench.node)
    bench.dra.environment |= {"VGPU_MPS_DIR": str(bench.node.root / "mps"), "VGPU_HOST_MPS_DIR": "/run/nvidia/mps"}
    return replace(
        Daemon(**{field.name: getattr(setup, field.name) for field in fields(Daemon)}), environment=setup.environment | code
    )


async def _share(bench: DraBench) -> None:
    await _run(bench, TRAIN, SHARE)


async def _mixed(bench: DraBench) -> None:
    await _run(bench, SERVE, MIXED)


async def _two_claims(bench: DraBench) -> None:
    await _run(bench, BOTH, HOME, FURTHER)


async def _eager(bench: DraBench) -> None:
    POD.write(bench.claims)
    await _restart(bench, gates="NRISupport=false")
    await _prepare(bench, EAGER)
    bench.create(EAGER, WARM)
    bench.run(WARM)
    await bench.register(EAGER, WARM)


async def _cgroup_mode(bench: DraBench) -> None:
    await _restart(bench, gates="DevicePluginClientMode=false")
    await _prepare(bench, CGROUP_MODE)


async def _resize(bench: DraBench) -> None:
    await _share(bench)
    await _prepare(bench, RESIZE)


async def _attach(bench: DraBench) -> None:
    await _restart(bench, gates="GPUHotplug=true")
    await _run(bench, NOTEBOOK, OPT_IN)
    await _prepare(bench, ATTACH)


async def _driver_limits(bench: DraBench) -> None:
    await asyncio.to_thread(bench.dra.stop)
    kernel, _ = driver_limits.install_driver(bench, commits.REPOSITORY / "build/native")
    kernel.make(driver_limits.pod_cgroup(TRAIN))
    await _restart(bench, gates=driver_limits.GATE)
    for claim, container in ((SHARE, TRAIN), (LEAN, SERVE)):
        await _prepare(bench, claim)
        await driver_limits.start(bench, kernel, claim, container)


async def _device_setup(bench: DraBench) -> None:
    await _share(bench)
    setup, pod = use_device_setup(bench), MpsPod(bench.node, bench.node.root / "mps")
    try:
        setup.start()
        await asyncio.gather(setup.ready(), pod.start())
        await _restart(bench, gates="DynamicMIG=true")
        await _prepare(bench, SET_UP)
        plans = {file: file.read_bytes() for file in pod.root.glob("dra/*/plan*")}
    finally:
        await asyncio.to_thread(bench.dra.stop)
        setup.kill()
        pod.power_off()
    for file, content in plans.items():
        file.parent.mkdir(parents=True)
        file.write_bytes(content)


async def _borrowing(bench: DraBench) -> None:
    bench.dra.environment["VGPU_BORROWING"] = "true"
    await _restart(bench, gates="")
    await _run(bench, TRAIN, BORROWER)
    (bench.host.cgroup_root / TRAIN.cgroup[1:] / "cgroup.kill").touch()
    await bench.calls.record_pids(BORROWER.uid, TRAIN.partition, TRAIN.runtime_id, registering=[TRAIN.pid])


async def _joined(bench: DraBench) -> None:
    for container in (TRAIN, SIDECAR):
        await _run(bench, container, JOINED)


async def _ledger(bench: DraBench) -> None:
    await asyncio.to_thread(_save_ledger, bench)


def _save_ledger(bench: DraBench) -> None:
    """Saves the ledger of a container with the commit's library. Its two processes hold managed memory."""
    root, library = bench.node.root, bench.node.manager_dir / "skeleton/builtin"
    folder = shutil.copytree(library, root / "ledger/library")
    shutil.copytree(library.with_name("front"), folder / "front")
    container = LibraryContainer(
        root / "ledger/root", Driver(root / "ledger/driver", commits.REPOSITORY / "build/native"), folder
    )
    try:
        container.start("start(); allocate('managed', 512); allocate('plain', 64)")
        container.start("start(); allocate('managed', 128)")
        (root / "container").mkdir()
        shutil.copy(container.path(LEDGER), root / "container/ledger")
    finally:
        container.close()


async def _xid(bench: DraBench) -> None:
    file = bench.node.manager_dir / "health.json"

    async def is_saved() -> bool:
        return file.exists() and '"critical_xid": 79' in file.read_text()

    bench.node.inject_event("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002", 8, 79)
    await polling.until(is_saved)


async def _history(bench: DraBench) -> None:
    """The commit's monitor sees `train` at both limits and then idle, and `serve` until it exits."""
    await _share(bench)
    await _mixed(bench)
    monitor = make_monitor(bench.node, replace(bench.dra, process=None), {"VGPU_USAGE_POLL": "0.05"})

    def use(gpu: int, container: Container, **usage: int) -> None:
        bench.node.update_nvml(lambda state: state["gpus"][gpu].update(processes=[{"pid": container.pid, **usage}]))

    async def until_shown(text: str) -> None:
        async def is_shown() -> bool:
            return text in (await monitor.answer("/usage"))[1]

        await polling.until(is_shown)

    use(0, TRAIN, used_mib=8192, sm_percent=50)
    use(1, SERVE, used_mib=2048, sm_percent=70)
    monitor.start()
    try:
        await monitor.ready()
        await until_shown('"at_memory_limit_s": 2')
        use(0, TRAIN, used_mib=1024)
        await until_shown('"idle_s": 1')
        bench.end(SERVE)
        await bench.calls.release(SERVE.runtime_id, STOPPED)
        await until_shown('"exited": [{')
    finally:
        await asyncio.to_thread(monitor.stop)


async def _handover(bench: DraBench) -> None:
    await _python(bench, "-c", _HANDOVER, str(bench.node.root / "handover"))


async def _unclaimed(bench: DraBench) -> None:
    await _python(bench, "-c", _UNCLAIMED, str(bench.node.root / "handover/containers"))


async def _ratios(bench: DraBench) -> None:
    await _python(bench, "-c", _RATIOS, str(bench.node.manager_dir / "ratios.json"))


async def _kinds(bench: DraBench) -> None:
    await _python(bench, "-c", _KINDS, str(bench.node.manager_dir / "device-kinds.json"))


async def _python(bench: DraBench, *arguments: str) -> None:
    process = await asyncio.create_subprocess_exec(sys.executable, *arguments, env=os.environ | bench.dra.environment)
    assert await process.wait() == 0


SCENARIOS = {
    "share": _share,
    "mixed": _mixed,
    "two-claims": _two_claims,
    "eager": _eager,
    "cgroup-mode": _cgroup_mode,
    "resize": _resize,
    "attach": _attach,
    "driver-limits": _driver_limits,
    "device-setup": _device_setup,
    "borrowing": _borrowing,
    "joined": _joined,
    "ledger": _ledger,
    "xid": _xid,
    "history": _history,
    "handover": _handover,
    "unclaimed": _unclaimed,
    "ratios": _ratios,
    "kinds": _kinds,
}


async def _run(bench: DraBench, container: Container, claim: Manifest, *further: Manifest) -> None:
    await _prepare(bench, claim, *further)
    await bench.ensure(claim, container, *further)
    run_unprivileged(bench, container)
    await bench.record_start(container)


async def _prepare(bench: DraBench, *claims: Manifest) -> None:
    assert bench.kubelet is not None
    await bench.nri.live()
    await bench.kubelet.prepare(DRIVER, [kubelet_claim(claim) for claim in claims])


async def _restart(bench: DraBench, *, gates: str) -> None:
    await asyncio.to_thread(bench.dra.stop)
    bench.dra.environment["VGPU_FEATURE_GATES"] = gates
    await bench.start()
