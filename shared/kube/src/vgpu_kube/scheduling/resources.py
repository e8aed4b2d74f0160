"""What a pod requests of a node's allocatable resources, including extended resources. Pure.

Source: k8s.io/component-helpers, resource.PodRequests.
"""

from collections.abc import Callable
from decimal import Decimal

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.capacity import ZERO, Amounts, read_amounts


def pod_requests(pod: Document) -> Amounts:
    """Returns the pod's nonzero requests, including 1 of `pods`. Init containers run one at a time, but sidecars keep running."""
    spec = pod["spec"]
    running: Amounts = {}
    phases = []
    for container in spec.get("initContainers") or ():
        phases.append(_add(running, _requests(container)))
        if container.get("restartPolicy") == "Always":
            running = phases[-1]
    for container in spec.get("containers") or ():
        running = _add(running, _requests(container))
    phases.append(running)
    peak = {name: max(amounts.get(name, ZERO) for amounts in phases) for phase in phases for name in phase}
    total = _add(peak | read_amounts(fields.mapping(spec, "resources", "requests")), read_amounts(spec.get("overhead")))
    return {name: value for name, value in total.items() if value} | {"pods": Decimal(1)}


def reserved_requests(pod: Document) -> Amounts:
    """Returns what a bound pod takes of its node. That differs from `pod_requests` until an in-place resize is complete.

    The scheduler counts the largest of the spec, of what kubelet has allocated, and of what the containers have. It ignores a
    spec that kubelet has reported as infeasible.
    """
    if not _differs_from_status(pod):
        return pod_requests(pod)
    conditions = fields.sequence(pod, "status", "conditions")
    is_infeasible = any((entry["type"], entry.get("reason")) == ("PodResizePending", "Infeasible") for entry in conditions)
    versions = [_as_reported(pod, _allocated), _as_reported(pod, _actual), *(() if is_infeasible else (pod,))]
    totals = list(map(pod_requests, versions))
    return {name: max(amounts.get(name, ZERO) for amounts in totals) for total in totals for name in total}


def _differs_from_status(pod: Document) -> bool:
    statuses = {status["name"]: status for status in fields.container_statuses(pod)}
    pairs = [(container, statuses.get(container.get("name"), {})) for container in fields.containers(pod)] if statuses else []
    if pod["spec"].get("resources"):
        pairs.append((pod["spec"], fields.status(pod)))
    return any(
        reported and reported != fields.mapping(spec, "resources", "requests")
        for spec, status in pairs
        for reported in (_allocated(status), _actual(status))
    )


def _as_reported(pod: Document, read: Callable[[Document], Document]) -> Document:
    """Returns the pod with the requests that `read` finds in its status, and in those of its containers."""
    statuses = {status["name"]: status for status in fields.container_statuses(pod)}

    def replaced(spec: Document, status: Document) -> dict[str, object]:
        return {**spec, "resources": {"requests": read(status)}} if read(status) else dict(spec)

    spec = replaced(pod["spec"], fields.status(pod) if fields.mapping(pod, "spec", "resources", "requests") else {})
    for kind in ("initContainers", "containers"):
        spec[kind] = [replaced(container, statuses.get(container["name"], {})) for container in pod["spec"].get(kind) or ()]
    return {"spec": spec}


def _allocated(status: Document) -> Document:
    return fields.mapping(status, "allocatedResources")


def _actual(status: Document) -> Document:
    return fields.mapping(status, "resources", "requests") or _allocated(status)


def _requests(container: Document) -> Amounts:
    resources = container.get("resources") or {}
    return read_amounts(resources.get("limits")) | read_amounts(resources.get("requests"))


def _add(left: Amounts, right: Amounts) -> Amounts:
    return {name: left.get(name, ZERO) + right.get(name, ZERO) for name in {**left, **right}}
