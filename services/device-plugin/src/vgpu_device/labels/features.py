"""The node's labels, by which pods choose a kind of GPU. Names and values are those of NVIDIA's GPU Feature Discovery.

Source: k8s-device-plugin, internal/lm.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from vgpu_device.labels.hypervisor import HostDriver
from vgpu_device.resources.values import Resource
from vgpu_device.settings.values import RESOURCE_DOMAIN, SHARED_SUFFIX, MigStrategy, Settings, SharingKind
from vgpu_gpus.inventory import Gpu, Inventory, MigDevice
from vgpu_state.units import MIB

_LONGEST_VALUE = 63
_INVALID_CHARACTERS = re.compile(r"[^A-Za-z0-9\-_. ]")
_SLICES_FORM = re.compile(r"(?:(\d+)c\.)?(\d+)g\.")
_MODES = {0x0300: "graphics", 0x0302: "compute"}  # PCI's classes of a VGA and of a 3D controller
# If two families have the same major number, the second begins at the minor number in `_LATER_FAMILIES`.
_FAMILIES = {
    1: "tesla",
    2: "fermi",
    3: "kepler",
    5: "maxwell",
    6: "pascal",
    7: "volta",
    8: "ampere",
    9: "hopper",
    10: "blackwell",
    12: "blackwell",
    13: "rubin",
}
_LATER_FAMILIES = {7: (5, "turing"), 8: (9, "ada-lovelace")}
_OF_RESOURCE = (
    r"product|count|replicas|sharing-strategy|memory|multiprocessors|slices\.(gi|ci)|engines\.(copy|decoder|encoder|jpeg|ofa)"
)
_OURS = re.compile(
    rf"{re.escape(RESOURCE_DOMAIN)}/(cuda\.(driver|runtime)(-version)?\.(major|minor|rev|revision|full)|mig\.(capable|strategy)"
    r"|mps\.capable|vgpu\.(present|host-driver-version|host-driver-branch)|gpu\.(machine|mode|clique|family|compute\.(major|minor))"
    rf"|(gpu|mig-[^/]+?)\.({_OF_RESOURCE}))\Z"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """The facts about the machine that its labels need.

    `machine` is the model, such as "DGXA100-920-23687-2530-000". `pci_classes` are those of the GPUs, such as 0x0302.
    `hypervisor_driver` is set in a virtual machine with virtual GPUs.
    """

    machine: str = "unknown"
    pci_classes: frozenset[int] = frozenset()
    hypervisor_driver: HostDriver | None = None


def plan_labels(inventory: Inventory, resources: Sequence[Resource], settings: Settings, host: Host) -> dict[str, str]:
    """All labels, with their full names. Nothing for a node without GPUs.

    `inventory` has the GPUs that this plugin advertises, and `resources` the resources that they belong to.
    """
    if not inventory.gpus:
        return {}
    labels = {
        **_versions(inventory),
        **_cuda_versions(inventory),
        **_capabilities(inventory, settings),
        **_machine(inventory, host),
        **_whole_gpus(inventory, resources),
    }
    if settings.mig_strategy is not MigStrategy.NONE:
        labels["mig.strategy"] = settings.mig_strategy.value
        labels |= _mig_devices(inventory, resources, settings.mig_strategy)
    return {f"{RESOURCE_DOMAIN}/{name}": str(value) for name, value in labels.items()}


def is_ours(label: str) -> bool:
    """Whether `plan_labels` can produce this label. Other programs also set labels under nvidia.com/, such as gpu.present."""
    return _OURS.match(label) is not None


def _versions(inventory: Inventory) -> dict[str, object]:
    driver = inventory.driver_version
    major, minor, revision = (*driver.split("."), "", "")[:3]
    return {
        "cuda.driver.major": major,
        "cuda.driver.minor": minor,
        "cuda.driver.rev": revision,
        "cuda.driver-version.major": major,
        "cuda.driver-version.minor": minor,
        "cuda.driver-version.revision": revision,
        "cuda.driver-version.full": driver,
    }


def _cuda_versions(inventory: Inventory) -> dict[str, object]:
    if inventory.cuda_version is None:
        return {}
    cuda_major, cuda_minor = inventory.cuda_version
    return {
        "cuda.runtime.major": cuda_major,
        "cuda.runtime.minor": cuda_minor,
        "cuda.runtime-version.major": cuda_major,
        "cuda.runtime-version.minor": cuda_minor,
        "cuda.runtime-version.full": f"{cuda_major}.{cuda_minor}",
    }


def _capabilities(inventory: Inventory, settings: Settings) -> dict[str, object]:
    has_mps = settings.sharing is not None and settings.sharing.kind is SharingKind.MPS
    return {
        "mig.capable": _boolean(any(gpu.has_mig_mode or gpu.is_mig for gpu in inventory.gpus)),
        "mps.capable": _boolean(has_mps and not any(gpu.is_mig or not gpu.memory_bytes for gpu in inventory.gpus)),
    }


def _machine(inventory: Inventory, host: Host) -> dict[str, object]:
    modes = [_MODES.get(pci_class, "unknown") for pci_class in host.pci_classes]
    labels: dict[str, object] = {
        "gpu.machine": _clean(host.machine),
        "gpu.mode": modes[0] if len(modes) == 1 else "unknown",
        "vgpu.present": _boolean(host.hypervisor_driver is not None),
    }
    if host.hypervisor_driver is not None:
        labels["vgpu.host-driver-version"] = host.hypervisor_driver.version
        labels["vgpu.host-driver-branch"] = host.hypervisor_driver.branch
    fabrics = {gpu.fabric for gpu in inventory.gpus if gpu.fabric is not None}
    if len(fabrics) == 1:
        cluster, clique = fabrics.pop()
        labels["gpu.clique"] = f"{cluster}.{clique}"
    return labels


def _whole_gpus(inventory: Inventory, resources: Sequence[Resource]) -> dict[str, object]:
    """The labels of one GPU model: that of the first GPU, preferably one without MIG. NVIDIA picks among several at random."""
    whole = [gpu for gpu in inventory.gpus if not gpu.is_mig]
    shown = min(whole or inventory.gpus, key=lambda gpu: not gpu.name)  # the first whose name is known
    resource = next(
        (candidate for candidate in resources if whole and any(device.mig is None for device in candidate.devices)), None
    )
    return {
        **_resource("gpu", shown.name, sum(gpu.name in (shown.name, "") for gpu in inventory.gpus), resource),
        **({"gpu.memory": shown.memory_bytes // MIB} if shown.memory_bytes else {}),
        **_architecture(shown),
    }


def _architecture(gpu: Gpu) -> dict[str, object]:
    if gpu.traits.compute_capability is None:
        return {}
    major, minor = gpu.traits.compute_capability
    since, later = _LATER_FAMILIES.get(major, (minor + 1, ""))
    family = later if minor >= since else _FAMILIES.get(major, "undefined")
    return {"gpu.family": family, "gpu.compute.major": major, "gpu.compute.minor": minor}


def _mig_devices(inventory: Inventory, resources: Sequence[Resource], strategy: MigStrategy) -> dict[str, object]:
    partitioned = next((gpu for gpu in inventory.gpus if gpu.is_mig), None)
    labels: dict[str, object] = {}
    for resource in resources:
        device = next((device for device in resource.devices if device.mig is not None), None)
        if device is not None and device.mig is not None:
            name = resource.name.removeprefix(f"{RESOURCE_DOMAIN}/").removesuffix(SHARED_SUFFIX)
            model = f"{device.gpu.name}-MIG-{device.mig.profile.replace('+', '.')}" if device.gpu.name else ""
            labels |= {**_resource(name, model, len(resource.devices), resource), **_parts(name, device.mig)}
    if strategy is MigStrategy.SINGLE and partitioned is not None and not labels:
        # The MIG devices do not fit the strategy, so none is advertised.
        labels = {**_resource("gpu", f"{partitioned.name}-MIG-INVALID", 0, None), "gpu.sharing-strategy": "", "gpu.memory": 0}
    return labels


def _resource(name: str, model: str, count: int, resource: Resource | None) -> dict[str, object]:
    """The labels that every resource has. `resource` is None if none is advertised."""
    kind = None if resource is None else resource.shared_by
    keeps_name = resource is not None and not resource.name.endswith(SHARED_SUFFIX)
    return {
        **({f"{name}.product": _clean(f"{model}-SHARED" if kind is not None and keeps_name else model)} if model else {}),
        f"{name}.count": count,
        f"{name}.replicas": 0 if resource is None else resource.replicas,
        f"{name}.sharing-strategy": "none" if kind is None else kind.value,
    }


def _parts(name: str, mig: MigDevice) -> dict[str, object]:
    slices = _SLICES_FORM.match(mig.profile)
    compute, whole = (slices[1] or slices[2], slices[2]) if slices else ("", "")
    return {
        f"{name}.memory": mig.memory_bytes // MIB,
        f"{name}.multiprocessors": mig.multiprocessors,
        f"{name}.slices.gi": whole,
        f"{name}.slices.ci": compute,
        f"{name}.engines.copy": mig.copy_engines,
        f"{name}.engines.decoder": mig.decoders,
        f"{name}.engines.encoder": mig.encoders,
        f"{name}.engines.jpeg": mig.jpeg_engines,
        f"{name}.engines.ofa": mig.ofa_engines,
    }


def _clean(text: str) -> str:
    """Converts the text to a label value, which has at most 63 characters, and a letter or digit at both ends."""
    return "-".join(_INVALID_CHARACTERS.sub("", text).split())[:_LONGEST_VALUE].strip("-_.")


def _boolean(value: bool) -> str:
    return str(value).lower()
