"""What `why` must know about companion pods, requests for one particular GPU, and the hotplug device. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from vgpu_kube.extension import REASON_SHRINK_PENDING
from vgpu_kube.requests.asked import Asked
from vgpu_kubectl.cluster import Gpu, Object
from vgpu_kubectl.documents import has_hotplug_device
from vgpu_kubectl.why.told import latest_warnings
from vgpu_state import driver

WITHOUT_HOTPLUG = "it does not publish the hotplug device; add components/gpu-hotplug"
_COMPARISON = re.compile(
    rf"""device\.attributes\[['"]{re.escape(driver.NAME)}['"]\]\.(?:uuid|minor)\s*([=!]=)\s*['"]?([\w-]+)['"]?"""
)


def selected_gpus(asked: Asked, gpus: Sequence[Gpu]) -> Sequence[Gpu]:
    """The GPUs that comparisons of `uuid` and `minor` allow. All if none remains: that is explained separately."""
    terms = [term.strip() for one in asked.selectors if not re.search(r"[|?(]", one) for term in one.split("&&")]
    comparisons = [match.groups() for term in terms if (match := _COMPARISON.fullmatch(term))]
    if not comparisons:
        return gpus
    return [
        gpu for gpu in gpus if all((value in (gpu.uuid, str(gpu.number))) == (sign == "==") for sign, value in comparisons)
    ] or gpus


def note_hotplug_nodes(slices: Iterable[Object], found: set[str]) -> Iterator[Object]:
    """Passes the ResourceSlices on, and notes the nodes that publish the hotplug device."""
    for one in slices:
        if has_hotplug_device(one):
            found.add(one["spec"].get("nodeName", ""))
        yield one


def explain_release(claim: str, events: Iterable[Object]) -> list[str]:
    """Why a deleted companion still holds its claim. `events` are those of the target pod."""
    pending = [one for one in events if one.get("reason") == REASON_SHRINK_PENDING and claim in one.get("message", "")]
    return [
        "it stays Terminating until that container's usage fits without this share; free GPU memory there",
        *(f"Kubernetes reports: {warning}" for warning in latest_warnings(pending)),
    ]
