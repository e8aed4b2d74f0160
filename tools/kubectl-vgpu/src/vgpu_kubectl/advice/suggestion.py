"""The resize command that other commands suggest. Pure."""

import shlex
from collections.abc import Sequence
from contextlib import suppress

from vgpu_kube import fields
from vgpu_kubectl.advice.replicas import template_of
from vgpu_kubectl.extensions.choice import StepChooser
from vgpu_kubectl.extensions.plan import choose_share, plan_choice
from vgpu_kubectl.extensions.target import Share, Target, containers_of
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.sizes import RequestedTotals, Size, changed_totals
from vgpu_kubectl.transport.errors import Rejected

_BUILT_IN = ("apps/v1", "batch/v1")


def resize_command(target: Target, share: Share, size: Size) -> str:
    """Returns the command that gives the share this size.

    Empty if it has that size, or if resize would reject it on an empty GPU.
    """
    leaves_no_compute = share.own.cores_percent >= WHOLE_PERCENT  # An extension needs a core too.
    if size == share.limit or (leaves_no_compute and not size.fits_in(share.limit)):
        return ""
    totals = changed_totals(share.limit, size)
    with suppress(Rejected):
        plan_choice(target, None, StepChooser(share=choose_share(target, share.gpu), wanted=totals))
        return _format(target.name, target, totals, share.gpu if target.shares[1:] else None)
    return ""


def workload_command(targets: Sequence[Target], totals: RequestedTotals) -> str:
    """Returns the command that resizes one container in all pods of its workload.

    Empty for an operator's pods, and for containers with several GPUs, whose numbers differ between the pods.
    """
    _, workload, _ = template_of(targets[0].pod)
    is_built_in = (fields.controller(targets[0].pod) or {}).get("apiVersion") in _BUILT_IN
    has_one_gpu = all(len(target.shares) == 1 for target in targets)
    return _format(workload, targets[0], totals, None) if is_built_in and has_one_gpu else ""


def _format(subject: str, target: Target, totals: RequestedTotals, gpu: int | None) -> str:
    flags = ["-n", target.pod["metadata"]["namespace"], *(["-c", target.container] if len(containers_of(target.pod)) > 1 else [])]
    flags += [] if gpu is None else ["--gpu", str(gpu)]
    return f"{shlex.join(('kubectl', 'vgpu', 'resize', subject, *flags))} {totals}"
