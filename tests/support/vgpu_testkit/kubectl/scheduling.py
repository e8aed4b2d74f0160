"""Nodes, pods and claims for tests of `why`. The ResourceSlices come from dra-plugin's own code."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy import devices, host_memory, pool
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.slice_documents import CreateSlice
from vgpu_gpus.health.taints import Taint, TaintEffect
from vgpu_gpus.inventory import Gpu
from vgpu_kube.scheduling.devices import read_devices
from vgpu_kubectl.explain.reasons import select
from vgpu_kubectl.explain.unscheduled.pending import evaluate_pending
from vgpu_kubectl.model.installed.converters import find_cause
from vgpu_kubectl.model.requests import read_listed_classes
from vgpu_kubectl.model.snapshot import Snapshot, read_nodes
from vgpu_kubectl.output.prose import as_text
from vgpu_state.ids import MigUuid, NodeName
from vgpu_testkit.dra.values import INVENTORY, MIB, MIG, h100
from vgpu_testkit.kubectl.documents import CLASSES, Object

ATTRIBUTES = "device.attributes['manager.nvidia.com']"
XID = Taint(key="manager.nvidia.com/xid", value="79", effect=TaintEffect.NO_SCHEDULE)
_FEATURES = Features(has_counters=True, has_taints=True, has_informing_taints=True)


def l4(index: int) -> Gpu:
    gpu = h100(index)
    return replace(gpu, name="NVIDIA L4", memory_bytes=23034 * MIB, traits=replace(gpu.traits, compute_capability=(8, 9)))


def with_mig(index: int) -> Gpu:
    """An H100 with a 1g.10gb and a 3g.40gb."""
    large = replace(MIG, profile="3g.40gb", profile_id=9, start=4, size=4, memory_bytes=40192 * MIB)
    migs = tuple(replace(mig, uuid=MigUuid(f"{mig.uuid[:-2]}{index}{mig.start}")) for mig in (MIG, large))
    return replace(h100(index), is_mig=True, mig_devices=migs)


def published(
    node: str,
    *gpus: Gpu,
    tainted: Sequence[Gpu] = (),
    settings: PublishSettings | None = None,
    uid: str = "",
    features: Features = _FEATURES,
    held: Mapping[Gpu, host_memory.HeldBack] | None = None,
) -> list[Object]:
    """The ResourceSlices of a node."""
    taints: Any = {gpu.uuid: (XID,) for gpu in tainted}
    settings = settings or PublishSettings()
    limited = frozenset(gpu.uuid for gpu in gpus if settings.has_driver_limits)
    offer = devices.plan_devices(
        replace(INVENTORY, gpus=gpus, driver_limited=limited), settings=settings, features=features, taints=taints, used=()
    )
    offer = host_memory.with_less_memory(offer, settings.ratios, held or {})
    owner = pool.PoolOwner(node=NodeName(node), node_uid=uid)
    plan = pool.plan_pool(pool.contents(offer.gpus, offer.counter_sets), stored=(), owner=owner)
    return [dict(write.document) for write in plan.writes if isinstance(write, CreateSlice)]


def request(device_class: str, *selectors: str, **fields: Any) -> Object:
    return {"deviceClassName": device_class, "selectors": [{"cel": {"expression": selector}} for selector in selectors], **fields}


def share(gib: int, cores: int, *selectors: str, **fields: Any) -> Object:
    return request("vgpu-manager", *selectors, capacity={"requests": {"memory": f"{gib}Gi", "cores": str(cores)}}, **fields)


def claim_for(*requests: Object | list[Object], constraints: Sequence[Object] = (), name: str = "waiting") -> Object:
    """An unallocated claim with the requests r0, r1 and so on. A list stands for firstAvailable."""
    entries = [
        {"name": f"r{number}", "exactly": request}
        if isinstance(request, dict)
        else {"name": f"r{number}", "firstAvailable": [{"name": f"s{place}", **sub} for place, sub in enumerate(request)]}
        for number, request in enumerate(requests)
    ]
    spec = {"devices": {"requests": entries, "constraints": list(constraints)}}
    return {"metadata": {"namespace": "default", "name": name}, "spec": spec}


def pod_for(name: str, *claims: Object, limits: Object | None = None, **spec: Any) -> Object:
    entries = [{"name": f"c{number}", "resourceClaimName": claim["metadata"]["name"]} for number, claim in enumerate(claims)]
    container = {"name": "main", "image": "none", "resources": {"limits": limits or {}}}
    return {
        "metadata": {"namespace": "default", "name": name},
        "spec": {"containers": [container], "resourceClaims": entries, **spec},
    }


def snapshot_of(
    slices: Sequence[Object],
    claims: Sequence[Object] = (),
    nodes: Sequence[Object] = (),
    pods: Sequence[Object] = (),
    **fields: Any,
) -> Snapshot:
    defaults = {
        "classes": read_listed_classes(CLASSES),
        "find_unconverted_cause": partial(find_cause, configuration=None, labels={}),
        "find_volumes": lambda _pod: None,
    }
    return Snapshot(nodes=read_nodes(read_devices(slices), claims, nodes, pods), **defaults | fields)


@dataclass(frozen=True, kw_only=True)
class Verdict:
    """A `Fit` with the text of its reasons, in the order of `why`."""

    reasons: Sequence[str] = field(default_factory=list)
    fits: bool | None = None
    fits_without: tuple[str, ...] = ()


def evaluate(pod: Object, claims: Sequence[Object], snapshot: Snapshot) -> Verdict:
    fit = evaluate_pending(pod, claims, snapshot, None, snapshot.ties_of(pod, claims))
    return Verdict(reasons=list(map(as_text, select(fit.reasons))), fits=fit.fits, fits_without=fit.fits_without)


def verdict(snapshot: Snapshot, *claims: Object, **spec: Any) -> Verdict:
    """The verdict on a new pod with these claims."""
    return evaluate(pod_for("new", *claims, **spec), claims, snapshot)
