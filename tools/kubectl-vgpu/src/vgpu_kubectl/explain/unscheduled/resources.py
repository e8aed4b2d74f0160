"""Explains requests for extended resources: those of device plugins, the short form, and legacy resource names. Pure."""

from collections.abc import Iterator
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.cel.gpu_choice import USE_GPU
from vgpu_kube.documents import Document
from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kube.pods import short_form
from vgpu_kube.pods.legacy_names import HAMI, LEGACY_RESOURCES, VGPU_MANAGER
from vgpu_kube.pods.resource_names import suggest_resource
from vgpu_kube.quantity import shown_quantity
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.explain.unscheduled.placement import Placement, free_amount
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView
from vgpu_kubectl.installation import unconverted
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE
from vgpu_kubectl.model.installed import converters
from vgpu_kubectl.model.messages.explanation import Explanation, It, Part, add_component
from vgpu_kubectl.model.snapshot import Snapshot
from vgpu_kubectl.output.lists import listed
from vgpu_state import driver
from vgpu_state.ids import shown

NVIDIA = "nvidia.com/"
# Those that users write. HAMi's own scheduler and device plugin write others with the prefix hami.io/, which request nothing.
_HAMI_ANNOTATIONS = (
    *("hami.io/node-scheduler-policy", "hami.io/gpu-scheduler-policy", "hami.io/device-scoring-weights"),
    *("nvidia.com/use-gpu", "nvidia.com/nouse-gpu", "nvidia.com/numa-bind", "nvidia.com/vgpu-mode"),
)
_EXTENDED = add_component("extended-resource").after("to serve it from the GPUs of dra-plugin, ")


class _Hint(NamedTuple):
    """What may explain that no node has a resource. The `cause` continues that clause."""

    cause: str = ""
    advice: Part = ""


def explain_legacy_names(placement: Placement, pod: Document, view: NamespaceView | None) -> Iterator[Explanation]:
    """Yields a message if the pod has resource names of HAMi or vgpu-manager that nothing serves. A converted pod has none."""
    is_for_hami = any(key.startswith(_HAMI_ANNOTATIONS) for key in pod["metadata"].get("annotations") or ())
    is_visible = placement.snapshot.hidden.isdisjoint(("nodes", "deviceclasses"))
    names = [
        name
        for name in unserved(placement)
        if name in LEGACY_RESOURCES or (name == WHOLE_GPU_RESOURCE and is_for_hami and is_visible)
    ]
    if names:
        cause = _explain_cause(converters.LEGACY, placement, view)
        yield cause.after(
            It(f"uses legacy resource names of HAMi or vgpu-manager ({', '.join(names)}) that were not converted, ")
        )


def explain_misspelled(placement: Placement) -> Iterator[Part]:
    """Yields a message for each resource that no node has and that resembles one of the short form."""
    for name in unserved(placement):
        if suggestion := suggest_resource(name):
            yield Explanation(It(f"requests {name}, which no node has"), f"did you mean {suggestion}?")


def implicit_claims(pod: Document, snapshot: Snapshot) -> list[Document]:
    """Returns the claim that the scheduler will create for the pod's extended resources, if any.

    It omits a resource that a device plugin advertises on some node, because the pod may get it there without a claim.
    """
    classes = snapshot.classes.extended
    requests = [
        {"name": name, "exactly": {"deviceClassName": classes[name], "count": int(count)}}
        for name, count in pod_requests(pod).items()
        if count and name in classes and not snapshot.advertises(name)
    ]
    return [{"spec": {"devices": {"requests": requests}}}] if requests else []


def unserved(placement: Placement) -> list[str]:
    """Returns the pod's extended resources that neither a node nor a device class serves."""
    names = sorted(placement.resources.keys() - placement.extended.keys())
    return [name for name in names if not any(node.allocatable.get(name) for node in placement.nodes)]


def explain_unserved(placement: Placement) -> Iterator[Part]:
    """Yields a message for the resources that no node has. Those with the same hint share one."""
    by_hint: dict[_Hint, list[str]] = {}
    for name in unserved(placement):
        by_hint.setdefault(_hint(name, placement.snapshot), []).append(f"{placement.resources[name]} {name}")
    for (cause, advice), requests in by_hint.items():
        yield Explanation(It(f"requests {', '.join(requests)}, but no node has any{cause and f': {cause}'}"), advice)


def explain_resources(placement: Placement) -> Iterator[Part]:
    """Yields a message for each advertised resource of which no eligible node has enough."""
    for name, count in placement.resources.items():
        nodes = [node for node in placement.eligible if node.allocatable.get(name)]
        if not nodes:
            if name not in placement.extended:
                yield It(f"requests {count} {name}, but no node that it can use has any")
            continue
        best = max(nodes, key=lambda node: free_amount(node, name))
        if (free := int(free_amount(best, name))) < count:
            total = int(best.allocatable[name])
            unhealthy = int(best.capacity.get(name, total)) - total
            yield It(
                f"requests {count} {name}, but the most that a node has left is {free} of {total}, on {best.name}"
                + (f" (and {unhealthy} unhealthy)" if unhealthy > 0 else "")
            )


def explain_unconverted(placement: Placement, view: NamespaceView | None) -> Iterator[Explanation]:
    """Yields a message if the pod still has resources of the short form. The admission policy, if installed, rejects it."""
    if names := [name for name in unserved(placement) if name in short_form.RESOURCES]:
        cause = _explain_cause(converters.SHORT_FORM, placement, view)
        yield cause.after(f"its limits {', '.join(names)} were not converted to a claim, ")


def explain_gpu_choice(pod: Document) -> Iterator[Part]:
    """Explains where a converted pod's choice of GPUs comes from, and where to change it."""
    change = _where_to_change(pod)
    if (choice := fields.annotations(pod).get(USE_GPU)) and short_form.written_limits(pod):
        yield Explanation(
            f"it can use only GPUs that match its annotation {USE_GPU}: {shown(choice)}", f"to allow others, change that {change}"
        )


def explain_amounts(pod: Document) -> Iterator[Part]:
    """Explains where the amounts of a converted pod come from, and where to change them."""
    for container, limits in short_form.written_limits(pod).items():
        names = (short_form.memory_resource(limits), short_form.CORES, short_form.COUNT, short_form.GPU)
        amounts = ", ".join(f"{name}: {shown_quantity(limits[name])}" for name in names if name in limits)
        if short_form.CORES not in limits:
            amounts += f" ({short_form.CORES} defaults to {short_form.DEFAULT_CORES_PERCENT})"
        yield Explanation(f"container {container} has {amounts}", f"to request less, change its limits {_where_to_change(pod)}")


def explain_missing_memory(pod: Document) -> Iterator[Part]:
    """Yields the line to add for each converted container that has a legacy stack's cores, but no memory, which means all."""
    for container, limits in short_form.read_record(pod, driver.OLD_NAMES_MARK).items():
        for names in (HAMI, VGPU_MANAGER):
            if names.cores in limits and limits.keys().isdisjoint((names.memory, names.memory_percent)):
                yield (
                    Explanation(
                        f"container {container} has {names.cores} but no memory, so it needs all memory of a GPU",
                        markup(t"add `{names.memory}` to its limits, with the MiB that it uses"),
                    )
                )


def _where_to_change(pod: Document) -> str:
    return "in the pod template of its workload" if fields.controller(pod) else "and recreate the pod"


def _explain_cause(converter: converters.Converter, placement: Placement, view: NamespaceView | None) -> Explanation:
    cause = placement.snapshot.find_unconverted_cause(converter, placement.document["metadata"])
    remedy = unconverted.advise(cause, "recreate it", [placement.document], has_command=view is not None)
    return Explanation(f"because {cause.fact.format('the pod')}", remedy)


def _without_component(device_class: str, snapshot: Snapshot) -> Part:
    """Explains how to get a device of this class if no class serves the pod's resource.

    Extended resources need Kubernetes 1.36, which is also the first release that does not repeat devices.
    """
    if snapshot.repeats_devices:
        return f"use a claim of the device class {device_class}"
    if device_class == "mig-manager":  # its implicit resource name would give any profile
        return _EXTENDED.after(f"use a claim of the device class {device_class}, or ")
    return _EXTENDED.after(f"for whole GPUs, request deviceclass.resource.kubernetes.io/{device_class} instead, or ")


def _hint(name: str, snapshot: Snapshot) -> _Hint:
    if unhealthy := [node.name for node in snapshot.nodes if node.capacity.get(name)]:
        return _Hint(
            f"those of {listed(unhealthy)} are unhealthy, or their device plugin is down",
            markup("run `kubectl vgpu doctor`"),
        )
    if name.startswith(f"{driver.NAME}/") or ("nvidia" in name and name.endswith(("/memory", "/cores", "/count"))):
        return _Hint(advice=f"the short form has {short_form.MEMORY}, {short_form.CORES}, {short_form.COUNT} and {MAX_MEMORY}")
    if not name.startswith(NVIDIA):
        return _Hint()
    others = sorted({key for node in snapshot.nodes for key, n in node.allocatable.items() if n and key.startswith(NVIDIA)})
    types = {device.known.attribute(f"{driver.NAME}/type") for node in snapshot.nodes for device in node.devices}
    hints: list[Part] = [f"nodes advertise {listed(others)}"] if others else []
    if name == WHOLE_GPU_RESOURCE and "gpu" in types:
        hints.append(_without_component("gpu-manager", snapshot))
    elif name == WHOLE_GPU_RESOURCE and "vgpu" in types:
        hints.append(f"the nodes publish only shares, so add {short_form.MEMORY} to its limits")
    elif name.startswith(f"{NVIDIA}mig-") and "mig" in types:
        is_installed = any(resource.startswith(f"{NVIDIA}mig-") for resource in snapshot.classes.extended)
        unknown = Explanation(
            "no DeviceClass has this name", markup("correct the profile, or add a class: docs/operate/mig.md#request-a-device")
        )
        hints.append(unknown if is_installed else _without_component("mig-manager", snapshot))
    elif name != WHOLE_GPU_RESOURCE and not name.startswith((f"{WHOLE_GPU_RESOURCE}.", f"{NVIDIA}mig-")):
        how = (
            "the settings of components/old-names can name"
            if snapshot.converts_legacy_names
            else "components/old-names can convert"
        )
        hints.append(markup(t"{how} a renamed resource of HAMi: docs/migrate/legacy-names.md"))
    question = "is device-plugin installed and configured for it, and the node labelled?"
    return _Hint(advice=Explanation(*hints)) if hints else _Hint(question)
