"""Parses and explains dra-plugin's metric of the GPUs that have no device in the ResourceSlices. Pure."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from vgpu_kubectl.installation.samples import parse_samples
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation, Part, add_component
from vgpu_kubectl.output.lists import listed

MIG_MODE = "mig-mode"
_METRIC = "vgpu_dra_unpublished_gpus"
_MIG_REMEDY = Explanation(
    add_component("gpu-setup").after("for MIG devices, "),
    markup(
        "then create instances, or set the feature gate DynamicMIG=true (Helm: featureGates.DynamicMIG=true) to have them "
        "created on demand: docs/operate/mig.md"
    ),
    markup(
        "for shares or whole GPUs, disable the mode with `nvidia-smi -i NUMBER -mig 0`, during which no GPU pod can start on the "
        "node: docs/operate/gpu-health.md#reset-a-gpu-or-change-its-mig-mode"
    ),
)


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class UnpublishedGpu:
    """A GPU of dra-plugin that no claim can get. `number` is the N of /dev/nvidiaN, and `reason` is the metric's label."""

    node: str
    number: int
    reason: str


def parse_unpublished(node: str, metrics: bytes) -> list[UnpublishedGpu]:
    """Returns the GPUs in a node's metrics."""
    return [
        UnpublishedGpu(node=node, number=int(labels["minor"]), reason=labels["reason"])
        for labels, value in parse_samples(metrics, _METRIC)[_METRIC]
        if value and labels.get("minor", "").isdecimal() and "reason" in labels
    ]


def explain(gpus: Collection[UnpublishedGpu]) -> Iterator[tuple[str, Part]]:
    """Yields a message and a remedy for each cause."""
    if names := [f"{gpu.node}/{gpu.number}" for gpu in sorted(gpus) if gpu.reason == MIG_MODE]:
        yield (
            f"these GPUs are not published, because they are in MIG mode without a visible instance: {listed(names)}",
            _MIG_REMEDY,
        )
    if names := [f"{gpu.node}/{gpu.number}" for gpu in sorted(gpus) if gpu.reason != MIG_MODE]:
        yield (
            f"these GPUs are not published: {listed(names)}",
            'dra-plugin logs the reason as "devices are not published"',
        )
