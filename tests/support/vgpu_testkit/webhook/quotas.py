"""The parts of a webhook replica that enforce ResourceQuotas on legacy resource names."""

from dataclasses import replace
from typing import Any

from vgpu_testkit.webhook.bare import legacy_converter
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.legacy import box, patched, pod
from vgpu_testkit.webhook.objects import creation, metadata
from vgpu_testkit.webhook.slices import L4, Object, gpu, slice_of
from vgpu_webhook.conversion.policy.settings import parse_settings
from vgpu_webhook.conversion.quota.status import QuotaStatus
from vgpu_webhook.conversion.quota.usage import QuotaUsage
from vgpu_webhook.conversion.quota.validator import QuotaValidator

MEMORY = "requests.nvidia.com/gpumem"
SMALL = box(gpumem=3000)
REPLICA_SETS = "system:serviceaccount:kube-system:replicaset-controller"


class Replica:
    def __init__(self, bench: Bench, settings: str = "", unit_mib: int = 1, *, delay_s: float = 0) -> None:
        api = bench.slow_api(lambda: delay_s) if delay_s else bench.api
        self.is_installed = True
        self._mutator = legacy_converter(bench.api, bench.view, unit_mib=unit_mib, settings=parse_settings(settings))
        usage = QuotaUsage(api, bench.view, parse_settings(settings), unit_mib=unit_mib)
        self.status = QuotaStatus(bench.api, usage, lambda: self.is_installed)
        self._validator = QuotaValidator(api, usage, self.status, "vgpu-manager")

    async def converted(self, name: str, document: Object | None = None) -> Object:
        document = document or pod(SMALL)
        document = {**document, "metadata": document["metadata"] | metadata(name)}
        return patched(document, (await self._mutator.mutate(creation("pods", document))).patch)

    async def admit(self, name: str, document: Object | None = None, *, is_dry_run: bool = False) -> tuple[str, ...]:
        return (await self._validator(creation("pods", await self.converted(name, document), is_dry_run=is_dry_run))).errors

    async def admit_replica(self, name: str, user: str = REPLICA_SETS) -> tuple[str, ...]:
        """A pod of 1000 MiB from the ReplicaSet `web`."""
        return (await self._validator(replace(creation("pods", await self.replica(name)), user=user))).errors

    async def replica(self, name: str) -> Object:
        document = await self.converted(name, pod(box(gpumem=1000)))
        owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "web-uid", "controller": True}
        return {**document, "metadata": document["metadata"] | {"ownerReferences": [owner]}}


def set_quota(bench: Bench, hard: Object, used: Object | None = None, **spec: Any) -> None:
    bench.server.put(
        "resourcequotas", {"metadata": metadata("gpus"), "spec": {"hard": hard, **spec}, "status": {"used": used or {}}}
    )


async def start_replica(bench: Bench) -> Replica:
    """Starts a replica for a namespace with a quota of 4k of GPU memory, and two nodes with different GPUs."""
    bench.server.put("namespaces", {"metadata": {"name": "lab"}})
    bench.server.put("resourceslices", slice_of("large", gpu(0)))
    bench.server.put("resourceslices", slice_of("small", gpu(0, L4)))
    set_quota(bench, {MEMORY: "4k"})
    await bench.start_view()
    found = Replica(bench)
    await bench.start({"status": found.status.serve()})
    return found
