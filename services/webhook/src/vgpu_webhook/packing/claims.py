"""Makes a claim for several GPUs prefer one NVLink group and NUMA node. It never rejects a claim.

Templates stay as they are, because Kueue reads them and cannot count alternatives.
"""

from __future__ import annotations

from vgpu_kube.cluster.kept import has_extension
from vgpu_kube.scheduling.defects import SchedulerDefect
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.packing.policy.choice import TopologyPolicy, choose_topology_policy
from vgpu_webhook.packing.policy.grouping import plan_grouping, plan_regrouping, plan_ungrouping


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
        return AdmissionResponse(patch=plan_grouping(claim, self._cluster.read_requests(claim["spec"])), warnings=choice.warnings)
