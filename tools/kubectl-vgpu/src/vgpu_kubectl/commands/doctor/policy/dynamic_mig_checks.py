"""Checks of dynamic MIG: it requires GPUs in MIG mode, gpu-setup and the webhook. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from vgpu_kubectl.commands.doctor.finding import Finding, good, join_names, wrong
from vgpu_kubectl.installation.taints import advice_for
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import Gpu
from vgpu_kubectl.model.documents import HELD
from vgpu_kubectl.model.messages.explanation import Explanation, Part, add_component

_PAGE = markup("docs/operate/mig.md")
_GPU_SETUP = "gpu-setup"
_ADD_GPU_SETUP = add_component("gpu-setup")
# The cause and the remedy, by the label `reason` of vgpu_dra_dynamic_mig_unavailable.
_OBSTACLES: dict[str, tuple[str, Part]] = {
    "cluster": (
        "the cluster lacks shared counters or device taints",
        "use Kubernetes 1.36.2 or newer, with the feature gates DRAPartitionableDevices and DRADeviceTaints",
    ),
    "mig-manager": ("MIG Manager owns the instances", "set the node label nvidia.com/mig.config to all-enabled"),
    "mig-mode": ("no GPU is in MIG mode", markup("drain the node, run `nvidia-smi -mig 1`, and uncordon it")),
    _GPU_SETUP: ("gpu-setup reports none", _ADD_GPU_SETUP),
    "profiles": ("migProfiles lists a profile that the GPUs do not have", markup("`nvidia-smi mig -lgip` lists their profiles")),
}


def check_nodes(gpus: Sequence[Gpu], services: Mapping[str, Collection[str]], obstacles: Mapping[str, str]) -> Iterator[Finding]:
    """Checks the nodes with dynamic MIG.

    `services` has each node's containers, and `obstacles` the reason why a node lacks placements that its pool requests.
    """
    dynamic = _dynamic_nodes(gpus)
    unserved = {node for node in dynamic if node in services and _GPU_SETUP not in services[node]}
    if unserved:
        message = (
            f"no gpu-setup pod runs on {join_names(sorted(unserved))}, so MIG instances cannot be created or destroyed there"
        )
        yield wrong(message, _ADD_GPU_SETUP)
    for reason in sorted(set(obstacles.values())):
        cause, remedy = _OBSTACLES.get(reason, (f"dra-plugin reports the reason {reason}", "see its log"))
        nodes = sorted(node for node, obstacle in obstacles.items() if obstacle == reason)
        yield wrong(
            f"dynamic MIG is enabled on {join_names(nodes)}, but placements are missing: {cause}",
            Explanation(remedy).before(markup(t": {_PAGE}")),
        )
    if nodes := sorted((dynamic & services.keys()).difference(unserved, obstacles)):
        yield good(f"MIG placements are published on {join_names(nodes)}")
    yield from _check_taints(gpus)


def check_without_webhook(gpus: Iterable[Gpu]) -> Iterator[Finding]:
    """Reports the nodes that publish placements. Call it only if the webhook is not installed."""
    if nodes := sorted(_dynamic_nodes(gpus)):
        yield wrong(
            f"MIG placements are published on {join_names(nodes)}, but the webhook is not installed, so one claim for many MIG "
            "devices can delay the scheduling of all pods",
            add_component("webhook"),
        )


def _check_taints(gpus: Iterable[Gpu]) -> Iterator[Finding]:
    tainted: defaultdict[str, list[str]] = defaultdict(list)
    for gpu in gpus:
        if gpu.dynamic_mig:
            for taint in gpu.dynamic_mig.taints:
                tainted[taint].append(f"{gpu.node}/{gpu.number}")
    for taint, places in sorted(item for item in tainted.items() if item[0] != HELD):
        message = f"some MIG placements of these GPUs are unschedulable ({taint}): {join_names(places)}"
        yield wrong(message, advice_for(taint))


def _dynamic_nodes(gpus: Iterable[Gpu]) -> set[str]:
    return {gpu.node for gpu in gpus if gpu.dynamic_mig}
