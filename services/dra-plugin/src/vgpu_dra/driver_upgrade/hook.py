"""Carries out the plans of `policy` through the API server. It reports by Events, because the log is deleted with the pod."""

import asyncio
import secrets
from collections.abc import Callable, Collection
from contextlib import aclosing, suppress
from datetime import UTC, datetime
from pathlib import Path

from vgpu_daemon import waiting
from vgpu_dra.driver_upgrade import policy
from vgpu_dra.events import documents
from vgpu_dra.events.api import ApiEvents
from vgpu_dra.events.documents import Occurrence, Reason, Severity, Subject
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.extension import target_of_claim
from vgpu_kube.pods.resource_claims import claims_path
from vgpu_state.durable import storage
from vgpu_state.errors import NotReady
from vgpu_state.ids import NodeName

STATE_FILE = Path("/run/nvidia/nvidia-driver.state")
_TIMEOUT_S = 240.0  # within the grace period in components/gpu-operator
_POLL_S = 2.0
_FIRST_READ_S = 10.0


class TenantEvictor:
    """Evicts a node's tenants for a driver upgrade, and waits until they are gone.

    The driver container writes the digest of its configuration to `state_file`. `prepared` returns the names of the prepared
    claims.
    """

    def __init__(self, api: KubeApi, node: NodeName, *, state_file: Path, prepared: Callable[[], Collection[str]]) -> None:
        self._api = api
        self._node = node
        self._state_file = state_file
        self._prepared = prepared
        self._is_tenant: dict[str, bool] = {}  # by pod uid; the allocations of a scheduled pod do not change
        self._companions: set[str] = set()  # pod uids
        self._reported: set[Occurrence] = set()

    async def wait(self, *, timeout_s: float = _TIMEOUT_S, poll_s: float = _POLL_S) -> None:
        """Waits until no tenant needs dra-plugin in order to terminate.

        Raises:
            NotReady: some still do after `timeout_s`. k8s-driver-manager then fails, restarts our pods, and retries.
            ApiUnavailable: the node cannot be read within 10 s. Longer retries would delay every other kind of termination.
            ApiRejected: a permission is missing.
        """
        if not await self._is_upgrading():
            return
        reason = "the API server does not respond"
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while reason := await self._poll():  # noqa: ASYNC110 - the state is in the API server
                    await asyncio.sleep(poll_s)
                return
        await self._report_obstacle(f"gave up after {timeout_s:g} s: {reason}")
        raise NotReady(reason)

    async def _is_upgrading(self) -> bool:
        try:
            async with waiting.deadline(_FIRST_READ_S):
                return policy.is_paused(await self._read_node())
        except TimeoutError as exc:
            raise ApiUnavailable(f"the API server did not return Node {self._node} within {_FIRST_READ_S:g}s") from exc

    async def _poll(self) -> str:
        """Evicts the pods that can be evicted. Returns why dra-plugin must keep running, or ""."""
        try:
            plan = await self._plan()
        except ApiUnavailable as exc:
            return str(exc)
        for obstacle in plan.obstacles:
            await self._report_obstacle(obstacle)
        for pod in plan.evictions:
            await self._evict(pod)
        if plan.awaits_unprepare and (claims := self._prepared()):
            return f"kubelet has not unprepared these claims: {', '.join(sorted(claims))}"
        return f"these pods have not terminated: {', '.join(map(policy.name_of, plan.awaited))}" if plan.awaited else ""

    async def _plan(self) -> policy.EvictionPlan:
        node = await self._read_node()
        if not policy.is_paused(node):
            return policy.EvictionPlan(awaited=())
        async with aclosing(self._api.pages("/api/v1/pods", query={"fieldSelector": f"spec.nodeName={self._node}"})) as pages:
            pods = [pod async for page in pages for pod in page["items"]]
        ours = [pod for pod in pods if policy.claim_names(pod) and await self._has_our_claim(pod)]
        return policy.plan_evictions(
            node,
            pods=pods,
            tenants=[pod for pod in ours if pod["metadata"]["uid"] not in self._companions],
            companions=[pod for pod in ours if pod["metadata"]["uid"] in self._companions],
            loaded_digest=await asyncio.to_thread(self._read_digest),
        )

    async def _read_node(self) -> Document:
        return await self._api.request("GET", f"/api/v1/nodes/{self._node}")

    async def _has_our_claim(self, pod: Document) -> bool:
        uid, claims = pod["metadata"]["uid"], claims_path(pod["metadata"]["namespace"])
        if uid not in self._is_tenant:
            fetched = []
            for name in policy.claim_names(pod):
                with suppress(ApiNotFound):
                    fetched.append(await self._api.request("GET", f"{claims}/{name}"))
            self._is_tenant[uid] = any(map(policy.is_ours, fetched))
            if fetched and all(map(target_of_claim, fetched)):
                self._companions.add(uid)
        return self._is_tenant[uid]

    def _read_digest(self) -> str:
        with storage("read", self._state_file), suppress(FileNotFoundError):
            return self._state_file.read_text(errors="replace").strip()
        return ""

    async def _evict(self, pod: Document) -> None:
        namespace, name, uid = (pod["metadata"][key] for key in ("namespace", "name", "uid"))
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"namespace": namespace, "name": name},
            "deleteOptions": {"preconditions": {"uid": uid}},
        }
        try:
            await self._api.request("POST", f"/api/v1/namespaces/{namespace}/pods/{name}/eviction", body=eviction)
        except ApiNotFound, ApiConflict:  # the pod is gone, and another one may have its name
            return
        except (ApiUnavailable, ApiRejected) as exc:  # a PodDisruptionBudget responds with 429
            await self._report_obstacle(f"pod {policy.name_of(pod)} cannot be evicted yet: {exc}")
            return
        subject = Subject(api_version="v1", kind="Pod", namespace=namespace, name=name, uid=uid)
        note = f"evicted because the GPU Operator replaces the driver of node {self._node}"
        await self._report(
            Occurrence(subject=subject, reason=Reason.DRIVER_UPGRADE_EVICTION, severity=Severity.NORMAL, note=note)
        )

    async def _report_obstacle(self, note: str) -> None:
        subject = documents.node_subject(self._node)
        await self._report(
            Occurrence(subject=subject, reason=Reason.DRIVER_UPGRADE_BLOCKED, severity=Severity.WARNING, note=note)
        )

    async def _report(self, occurrence: Occurrence) -> None:
        if occurrence in self._reported:
            return
        now = datetime.now(UTC).isoformat(timespec="seconds")
        name = documents.event_name(occurrence.subject, secrets.token_hex(8))
        event = documents.create(occurrence, documents.EventCount(count=1, first=now, last=now), name=name, reporter=self._node)
        with suppress(ApiUnavailable, ApiRejected):  # a lost Event must not stop the upgrade
            await ApiEvents(self._api).write(event)
            self._reported.add(occurrence)
