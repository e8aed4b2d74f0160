"""Deprecated: plans an edit by predicting whether its pods will run. The command uses `resize.lasting`."""

from __future__ import annotations

from collections.abc import Sequence

from vgpu_kube.documents import Document
from vgpu_kubectl.features.deprecated.adapters import for_cluster
from vgpu_kubectl.features.deprecated.methods import as_amount
from vgpu_kubectl.features.deprecated.prediction.fit import validate_size, with_verdict
from vgpu_kubectl.features.deprecated.prediction.proposal import propose_restart
from vgpu_kubectl.features.deprecated.prediction.reading import find_cluster_state
from vgpu_kubectl.features.sizing.changes import LastingChange, plan_change
from vgpu_kubectl.features.sizing.lasting import find_controller
from vgpu_kubectl.features.sizing.sizes import ZERO, RequestedTotals, Size
from vgpu_kubectl.transport.api import Api


def find_change(api: Api, pod: Document, container: str, wanted: RequestedTotals, sizes: Sequence[Size] = ()) -> LastingChange:
    """Deprecated: use `plan_change`. Plans the change that gives the pod's replacements these totals.

    It has no command if they would not run.
    """
    del sizes  # The pod's claims have them.
    controller = find_controller(api, pod)
    cluster = find_cluster_state(api.with_cache("resourceslices"), pod["metadata"]["namespace"])
    fit = validate_size(propose_restart(pod, controller, container, as_amount(wanted.applied_to(ZERO)), cluster), cluster)
    change = plan_change(pod, controller, container, memory_bytes=wanted.memory_bytes, cores_percent=wanted.cores_percent)
    return for_cluster(api, pod, with_verdict(change, fit))
