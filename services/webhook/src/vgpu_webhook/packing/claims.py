"""Makes a claim for several GPUs prefer one NVLink group and NUMA node. It never rejects a claim.

Templates stay as they are, because Kueue reads them and cannot count alternatives.
"""

from vgpu_kube import fields
from vgpu_kube.budgets import owning_pod
from vgpu_kube.cluster.kept import has_extension
from vgpu_kube.requests.topology import MOST_CLAIMS
from vgpu_kube.scheduling.defects import SchedulerDefect
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.cluster.owners import find_pod
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.packing.policy.choice import TopologyPolicy, choose_topology_policy
from vgpu_webhook.packing.policy.grouping import may_get_gpus, plan_grouping, plan_regrouping, plan_ungrouping


class ClaimGrouping:
    """Adds topology preferences to claims. `default` is the cluster's policy."""

    def __init__(self, cluster: ClusterView, default: TopologyPolicy) -> None:
        self._cluster = cluster
        self._default = default

    async def __call__(self, review: Review) -> AdmissionResponse:
        claim = review.object
        if review.operation == "UPDATE":
            return AdmissionResponse(patch=plan_regrouping(claim, review.old_object))
        choice = choose_topology_policy(claim, self._cluster.namespaces.get("", review.namespace) or {}, self._default)
        if SchedulerDefect.LEAKS_COUNTERS in self._cluster.scheduler.assumed_defects:
            # The alternatives would use up GPUs that the last one needs. A claim from a backup can have them already.
            return AdmissionResponse(patch=plan_ungrouping(claim), warnings=choice.warnings)
        if choice.policy is TopologyPolicy.NONE or has_extension(claim["spec"]):
            return AdmissionResponse(warnings=choice.warnings)
        patch = plan_grouping(claim, self._cluster.read_requests(claim["spec"]))
        is_affordable = bool(patch) and await self._has_few_siblings(review.namespace, claim)
        return AdmissionResponse(patch=patch if is_affordable else (), warnings=choice.warnings)

    async def _has_few_siblings(self, namespace: str, claim: Document) -> bool:
        """Returns whether the claim's pod is known to have at most `MOST_CLAIMS` for GPUs. True for a claim without a pod."""
        if (owner := owning_pod(claim)) is None:
            return True
        if (pod := await find_pod(self._cluster.api, namespace, owner)) is None:
            return False
        if len(entries := fields.sequence(pod, "spec", "resourceClaims")) <= MOST_CLAIMS:
            return True
        gpu_claims = 0
        for entry in entries:
            spec = await self._cluster.find_claim_spec(namespace, entry)
            gpu_claims += spec is None or may_get_gpus(self._cluster.read_requests(spec))
            if gpu_claims > MOST_CLAIMS:
                return False
        return True
