"""The objects of the attach test. The probe's pod owns the extension and its companion, so they are deleted with the Job."""

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.selftest.policy import kinds, manifests
from vgpu_kubectl.extensions import manifests as extensions
from vgpu_kubectl.extensions.plan import Addition
from vgpu_kubectl.extensions.target import Target
from vgpu_kubectl.model.sizes import Size
from vgpu_state import driver

# Needs no shell in the image. PID 1 ignores a signal that is not blocked, and pause() misses one that arrives just before it.
_WAIT = ["python", "-c", "from signal import *; pthread_sigmask(SIG_BLOCK, {SIGTERM}); sigwait({SIGTERM})"]


def plan_waiting(pod: Document) -> Document:
    """Returns the pod spec with a probe that first waits for a GPU."""
    return {**pod, "containers": [{**pod["containers"][0], "args": ["--attach=/dev"]}]}


def plan_opt_in(job: Document) -> Document:
    request = {"name": "gpu", "exactly": {"deviceClassName": driver.HOTPLUG_CLASS}}
    return {**manifests.plan_claim(job, 0), "spec": {"devices": {"requests": [request]}}}


def plan_attachment(
    name: str, pod: Document, limit_bytes: int, limit_ranges: list[Document], gpu_uuids: tuple[str, ...]
) -> tuple[Document, Document]:
    """Returns the claim and the companion, as `kubectl vgpu attach` creates them, but for one of `gpu_uuids` if there are any."""
    target = Target(pod=pod, container=manifests.CONTAINER)
    claim = extensions.plan_claim(name, target, Addition(size=Size(limit_bytes, 1), gpu=None))
    if gpu_uuids:
        claim["spec"]["devices"]["requests"][0]["exactly"]["selectors"] = [kinds.select_gpus(gpu_uuids)]
    companion = extensions.plan_companion(name, target, limit_ranges=limit_ranges)
    companion["spec"]["containers"][0]["command"] = _WAIT
    return claim, companion
