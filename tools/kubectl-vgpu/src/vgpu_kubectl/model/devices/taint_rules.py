"""Applies DeviceTaintRules to the GPUs of the views. Their taints are not in the ResourceSlices. Pure."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.devices import DeviceId, selects_device
from vgpu_kube.scheduling.nodes import untolerated
from vgpu_kubectl.model.cluster import Cluster, Gpu
from vgpu_kubectl.model.documents import HELD
from vgpu_kubectl.model.objects import dynamic_mig
from vgpu_state import driver

KIND = "DeviceTaintRule"


def with_taint_rules(cluster: Cluster, rules: Iterable[Document] | None) -> Cluster:
    """Taints each GPU whose shares or all of whose MIG devices the rules exclude, or the whole GPU if it has neither.

    `rules` is None if they are unknown.
    """
    by_pool: defaultdict[str | None, list[Document]] = defaultdict(list)
    for rule in rules or ():
        if untolerated([rule["spec"]["taint"]], ()):
            by_pool[_selector(rule).get("pool")].append(rule)
    if not by_pool:
        return cluster
    return replace(cluster, gpus=tuple(_tainted(gpu, by_pool[None] + by_pool[gpu.node]) for gpu in cluster.gpus))


def _tainted(gpu: Gpu, rules: Sequence[Document]) -> Gpu:
    def names(device: str) -> set[str]:
        device_id = DeviceId(driver.NAME, gpu.node, device)
        return {_label(rule) for rule in rules if selects_device(rule["spec"].get("deviceSelector"), device_id)}

    kind = "gpu" if gpu.is_whole_only else "vgpu"
    rule_names = names("" if gpu.is_mig else f"{kind}-{gpu.number}")  # only a rule without a device selects ""
    devices = {_selector(rule).get("device", "") for rule in rules}
    of_migs = [matching for device in devices if device.startswith(f"gpu-{gpu.number}-mig-") and (matching := names(device))]
    if gpu.dynamic_mig and not rule_names:
        tainted = {device: list(names(device)) for device in devices if device.startswith(f"gpu-{gpu.number}-mig-")}
        return replace(gpu, dynamic_mig=dynamic_mig.with_taints(gpu.dynamic_mig, tainted))
    if 0 < gpu.mig_devices <= len(of_migs):
        rule_names.update(*of_migs)
    return replace(gpu, taints=(*gpu.taints, *sorted(rule_names))) if rule_names else gpu


def _label(rule: Document) -> str:
    return HELD if holds.read_rule(rule) else f"{KIND} {rule['metadata']['name']}"


def _selector(rule: Document) -> Document:
    return rule["spec"].get("deviceSelector") or {}
