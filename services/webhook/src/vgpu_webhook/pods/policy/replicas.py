"""Warns about a workload whose pods would hold the same share at the same time. Pure.

Source: the controllers of Kubernetes. The API server has already applied the defaults of their fields.

`kubectl scale` and custom kinds of workloads get no warning.
"""

from collections.abc import Iterator, Sequence

from vgpu_kube.pods.shared_partitions import CLAIM_PER_POD, edges, named
from vgpu_state.claims import ContainerKind
from vgpu_webhook.admission import Document
from vgpu_webhook.pods.policy.used_claims import UsedClaim


def explain_replicas(resource: str, workload: Document, claims: Sequence[UsedClaim]) -> Iterator[str]:
    """A warning for each ResourceClaim with such a share. Whole GPUs and MIG devices can serve several pods."""
    if (overlap := _overlap(resource, workload["spec"])) is None:
        return
    pods, alternative = overlap
    for claim in claims:
        lasting = (container for container in claim.user.containers if container.kind is not ContainerKind.INIT)
        held = {request for container in lasting for request in edges(container, claim.shares)}
        if held and "metadata" in claim.source.claim:  # a template has none
            yield (
                f"claim {claim.name}: {pods} use {named(held)}, but only one container at a time may hold a share; "
                f"{CLAIM_PER_POD}{alternative}"
            )


def _overlap(resource: str, spec: Document) -> tuple[str, str] | None:
    """Which pods run at the same time, and the end of the advice if a setting of the workload prevents that."""
    if resource == "daemonsets":
        return _daemon_overlap(spec)
    job = spec.get("jobTemplate", {}).get("spec", spec)
    if (count := min(job.get("parallelism", 1), job.get("completions", job.get("parallelism", 1)))) > 1:
        return f"{count} parallel pods", ""
    if spec.get("concurrencyPolicy") == "Allow":
        return "overlapping runs", ", or set concurrencyPolicy to Forbid"
    if (replicas := spec.get("replicas", 0)) > 1:
        return f"{replicas} replicas", ""
    rolling = spec.get("strategy", {}).get("rollingUpdate", {})
    # The rollout never completes, because the old pod stays until the new one is ready. maxUnavailable is rounded down.
    if replicas == 1 and _surges(rolling) and not _of_one_pod(rolling.get("maxUnavailable", 0)):
        return "the old and the new pod of a rolling update", ", or set strategy.type to Recreate"
    return None


def _daemon_overlap(spec: Document) -> tuple[str, str] | None:
    if not _has_one_node(spec["template"]["spec"]):
        return "the pods on all nodes", ""
    if _surges(spec.get("updateStrategy", {}).get("rollingUpdate", {})):
        return "the old and the new pod of a rolling update", ", or use maxUnavailable instead of maxSurge"
    return None


def _has_one_node(pod: Document) -> bool:
    return bool(pod.get("nodeName")) or "kubernetes.io/hostname" in pod.get("nodeSelector", ())


def _surges(rolling: Document) -> bool:
    return rolling.get("maxSurge", 0) not in (0, "0%")


def _of_one_pod(amount: int | str) -> int:
    return amount if isinstance(amount, int) else int(amount.removesuffix("%")) // 100
