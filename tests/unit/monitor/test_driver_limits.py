"""The monitor reads the kernel's GPU memory limits, and compares them with the limits files."""

import shutil
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_gpus.use import GpuSample
from vgpu_monitor.metrics import make_registry
from vgpu_monitor.policy.container_use import container_usage
from vgpu_monitor.policy.facts import ClaimFacts, Facts, GpuFacts
from vgpu_monitor.policy.gpu_use import with_lost
from vgpu_monitor.sources.driver_memory import CgroupMemory
from vgpu_state.claims import Consumed, Enforcement, HolderState, PreparedHotplug
from vgpu_state.errors import NotReady
from vgpu_state.files.vgpu_config import Limits, Slot
from vgpu_state.objects.extensions import Extension, ExtensionState, Target
from vgpu_state.usage import DeviceUsage, NodeUsage, PhysicalGpuUsage, decode_usage, encode_usage
from vgpu_testkit.dra.values import BINDING, GIB, OTHER_POD, POD, RECORD, RUNTIME_ID, TRAINER, gpu_uuid

REGION, OTHER_REGION = "nvidia/0000:C3:00.0/vidmem", "nvidia/0000:1B:00.0/vidmem"
CGROUP = f"/kubepods/pod{POD.uid}/{RUNTIME_ID}"
SIZE = PhysicalGpuUsage(index=5, number=5, uuid=gpu_uuid(5), model="H100", memory_bytes=80 * GIB)
GPUS = GpuFacts(gpus=(GpuSample(use=SIZE, processes=(), pci_bus_id="0000:c3:00.0"),))
TARGET = Target(pod=POD, container=BINDING.container)


def held(enforcement: Enforcement = Enforcement.BOTH, *, gib: int = 40, real_gib: int = 40) -> ClaimFacts:
    """A running container's share of GPU 5."""
    cores = 0 if enforcement is Enforcement.DRIVER else 50
    slot = Slot(
        uuid=gpu_uuid(5), memory_bytes=gib * GIB, real_memory_bytes=real_gib * GIB, cores_percent=cores, ceiling_percent=cores
    )
    names = {"pod_uid": "", "pod_name": "", "pod_namespace": "", "container_name": "", "driver_version": ""}
    return ClaimFacts(
        record=replace(RECORD, results=(TRAINER,), enforcement=enforcement),
        bindings=(replace(BINDING, cgroup=CGROUP),),
        limits={RUNTIME_ID: Limits(**names, cuda_version=(13, 0), slots={5: slot})},
    )


def hotplug(enforcement: Enforcement, *, gib: int) -> ClaimFacts:
    """A running container whose limits file has GPU 5 attached."""
    same = {name: getattr(TRAINER, name) for name in ("request", "pool", "share_id", "cdi_device", "grant")}
    claim = held(enforcement, gib=gib, real_gib=gib)
    return replace(claim, record=replace(claim.record, results=(PreparedHotplug(**same, device="hotplug", gpus=(gpu_uuid(5),)),)))


def extension(state: str, enforcement: Enforcement = Enforcement.BOTH, target: Target = TARGET) -> ClaimFacts:
    """8 GiB more of GPU 5."""
    share = replace(TRAINER, consumed=Consumed(cores_percent=10, memory_bytes=8 * GIB))
    added = Extension(target=target, home=RECORD.claim.uid, state=ExtensionState(state))
    record = replace(RECORD, claim=replace(RECORD.claim, name="more"), extension=added, results=(share,), enforcement=enforcement)
    return ClaimFacts(record=record, bindings=())


@dataclass
class Host:
    root: Path

    @property
    def container(self) -> Path:
        return self.root / CGROUP[1:]

    def limit(self, gib: int) -> None:
        (self.container / "dmem.max").write_text(f"{OTHER_REGION} max\n{REGION} {gib * GIB}\n")

    def usage(self, *claims: ClaimFacts, gpus: GpuFacts = GPUS) -> NodeUsage:
        read = CgroupMemory(self.root, Procfs(proc_root=self.root, cgroup_root=self.root)).read(claims, gpus)
        facts = Facts(
            gpus=gpus, claims=claims, health=None, listed=(), names={}, virtual_memory=None, driver_memory=read, advertised=None
        )
        return decode_usage(encode_usage(NodeUsage(node="node-a", gpus=(SIZE,), containers=container_usage(facts))))

    def part(self, *claims: ClaimFacts) -> DeviceUsage:
        return self.usage(*claims).containers[0].parts[0]

    def samples(self, *claims: ClaimFacts, gpus: GpuFacts = GPUS) -> dict[str, float | str]:
        """The container's driver metrics: amounts in GiB, and the state."""
        families = make_registry(lambda: self.usage(*claims, gpus=gpus), lambda: {"health": False}, stuck=dict).collect()
        return {
            sample.name.removeprefix("vgpu_container_driver_memory_"): sample.labels.get("state", sample.value / GIB)
            for family in families
            for sample in family.samples
            if "driver" in sample.name and sample.value
        }


@pytest.fixture
def host(tmp_path: Path) -> Host:
    """The container's cgroup has a limit of 40 GiB, of which it uses 3."""
    host = Host(tmp_path)
    host.container.mkdir(parents=True)
    (tmp_path / "cgroup.procs").touch()
    (tmp_path / "dmem.capacity").write_text(f"{OTHER_REGION} {80 * GIB}\n{REGION} {80 * GIB}\n")
    (host.container / "cgroup.events").write_text("populated 1\nfrozen 0\n")
    (host.container / "dmem.current").write_text(f"{OTHER_REGION} 0\n{REGION} {3 * GIB}\n")
    host.limit(40)
    return host


@pytest.mark.parametrize("enforcement", [Enforcement.BOTH, Enforcement.DRIVER])
@pytest.mark.parametrize("cgroup", [CGROUP, f"/../../pod{POD.uid}/{RUNTIME_ID}"])
def test_limit_and_usage_of_the_kernel_are_exported(host: Host, enforcement: Enforcement, cgroup: str) -> None:
    claim = replace(held(enforcement), bindings=(replace(BINDING, cgroup=cgroup),))

    assert host.samples(claim) == {"limit_bytes": 40, "expected_limit_bytes": 40, "used_bytes": 3, "limit_state": "ok"}


@pytest.mark.parametrize(("kernel_gib", "state"), [(20, "ok"), (40, "different"), (19, "different")])
def test_expected_limit_is_the_resident_part_of_the_share(host: Host, kernel_gib: int, state: str) -> None:
    host.limit(kernel_gib)

    assert host.samples(held(real_gib=20)).items() >= {"expected_limit_bytes": 20, "limit_state": state}.items()


@pytest.mark.parametrize("content", [f"{REGION} max\n", f"{OTHER_REGION} {40 * GIB}\n", "", None])
def test_limit_is_missing_without_a_number_for_the_gpu(host: Host, content: str | None) -> None:
    (host.container / "dmem.max").unlink()
    if content is not None:
        (host.container / "dmem.max").write_text(content)

    assert host.samples(held()) == {"expected_limit_bytes": 40, "used_bytes": 3, "limit_state": "missing"}


@pytest.mark.parametrize(
    ("added", "kernel_gib", "state"),
    [
        (extension("releasing"), 48, "shrinking"),
        (extension("releasing"), 43, "shrinking"),
        (extension("releasing"), 40, "ok"),
        (extension("releasing"), 49, "different"),
        (extension("releasing"), 39, "different"),
        (extension("active"), 43, "different"),
        (extension("releasing", target=replace(TARGET, pod=OTHER_POD)), 43, "different"),
        (extension("releasing", target=replace(TARGET, container="other")), 43, "different"),
    ],
)
def test_higher_limit_is_a_shrink_only_within_a_releasing_extension(
    host: Host, added: ClaimFacts, kernel_gib: int, state: str
) -> None:
    host.limit(kernel_gib)

    assert host.samples(held(), added)["limit_state"] == state


@pytest.mark.parametrize(("state", "slot_gib", "expected"), [("active", 8, "ok"), ("releasing", 0, "shrinking")])
def test_attached_gpu_is_compared_too(host: Host, state: str, slot_gib: int, expected: str) -> None:
    host.limit(8)

    assert host.samples(hotplug(Enforcement.BOTH, gib=slot_gib), extension(state))["limit_state"] == expected


def test_container_that_has_exited_has_no_samples_before_its_binding_says_so(host: Host) -> None:
    (host.container / "dmem.max").unlink()
    (host.container / "cgroup.events").write_text("populated 0\nfrozen 0\n")
    assert host.samples(held()) == {}

    shutil.rmtree(host.container)
    assert host.samples(held()) == {}


@pytest.mark.parametrize("binding", [BINDING, replace(BINDING, cgroup=CGROUP, state=HolderState.STOPPED)])
def test_container_that_is_not_started_or_is_stopped_has_no_samples(host: Host, binding: object) -> None:
    assert host.samples(replace(held(), bindings=(binding,))) == {}


def test_container_from_before_the_feature_was_enabled_has_no_samples(host: Host) -> None:
    newer = replace(held(), bindings=())

    assert host.samples(held(Enforcement.LIBRARY), newer) == {}
    assert host.samples(held(Enforcement.LIBRARY), extension("active")) == {}


def test_limit_is_still_read_while_nvml_is_unavailable(host: Host) -> None:
    assert host.samples(held(), gpus=with_lost(None, GPUS))["limit_state"] == "ok"
    assert host.samples(held(), gpus=GpuFacts(gpus=())) == {}


def test_missing_mount_is_an_error_only_if_a_claim_has_kernel_limits(tmp_path: Path) -> None:
    assert Host(tmp_path).samples(held(Enforcement.LIBRARY)) == {}

    with pytest.raises(NotReady, match=r"dmem.capacity .* components/driver-memory-limits"):
        Host(tmp_path).samples(held())


@pytest.mark.parametrize(
    "claims",
    [
        (held(Enforcement.DRIVER),),
        (replace(held(Enforcement.DRIVER), limits={}),),
        (held(Enforcement.DRIVER), extension("active", Enforcement.DRIVER)),
        (hotplug(Enforcement.DRIVER, gib=8), extension("active", Enforcement.DRIVER)),
    ],
)
def test_memory_only_share_has_no_compute_limit(host: Host, claims: tuple[ClaimFacts, ...]) -> None:
    part = host.part(*claims)

    assert (part.is_memory_only, part.compute_limit_percent, part.virtual_memory_used_bytes) == (True, None, None)
