"""The loop that publishes this node's devices: it lists the ResourceSlices, writes what differs, and watches for changes.

Nothing is published before the GPUs are known. Nothing is deleted when the loop stops: kubelet deletes the slices after its own
grace period.
"""

import asyncio
import json
import random
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from http import HTTPStatus

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.faults import Fault
from vgpu_dra.metrics import Metrics
from vgpu_dra.slices.api import ApiSlices
from vgpu_dra.slices.policy import karpenter, pool
from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.other_stacks import NodeObject
from vgpu_dra.slices.policy.slice_documents import DeleteSlice, Document, SliceList, StoredSlice, differences
from vgpu_dra.slices.server_features import ServerFeatures
from vgpu_kube.errors import ApiConflict, ApiExpired, ApiRejected, ApiUnavailable
from vgpu_state.errors import NotReady
from vgpu_state.ids import NodeName

_log = structlog.get_logger()

_BOOKMARK = "BOOKMARK"
# An API server that has just started rejects every request until it has read the RBAC roles. The fourth attempt is 4 to 7 s
# later.
_REJECTIONS_BEFORE_FAULT = 4
_SHOWN_FIELDS = 6
_COUNTERS_FORM = re.compile(r"(^|\.)(sharedCounters|consumesCounters)\b")


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishIntervals:
    """How long the publisher waits, in seconds.

    `settle_s`: after an event, for the other events of the same change. It doubles up to `calm_s` while another client keeps
    undoing our writes, as kubelet does at its startup and a second writer would do indefinitely.
    `recheck_s`, `poll_s`: until the slices are listed again, in case an event was missed: after a write, and without one.
    `watch_s`: until the API server ends a watch.
    `upgrade_s`: until a newer release of the API server counts, because the scheduler is upgraded after it.
    `retry_s`, `rejected_s`: the first pause after a failure, and the longest one while the API server rejects our writes.
    `chance` returns a random number from 0 to 1, which spreads the pauses.
    """

    settle_s: float = 1.0
    calm_s: float = 30.0
    recheck_s: float = 60.0
    poll_s: float = 600.0
    watch_s: float = 300.0
    upgrade_s: float = 600.0
    retry_s: float = 1.0
    rejected_s: float = 300.0
    chance: Callable[[], float] = random.random


class _CountersDropped(Exception):
    """Raised when the API server stored a slice without its counters, although its features say that it keeps them."""


class SlicePublisher:
    """Publishes one pool of devices, named after the node. `fault` is a message for the operator, or None.

    `offer` returns the devices for an API server with the given features. It also receives the Node and the other drivers'
    slices, and raises NotReady while the GPUs are not known. `published` is its last result that the API server has stored, and
    None before the first. `on_listed` receives our stored slices before each call of `offer`, which also waits for
    `measure`.
    """

    def __init__(  # noqa: PLR0913
        self,
        api: ApiSlices,
        offer: Callable[[Features, NodeObject, Sequence[Document]], PublishedDevices],
        metrics: Metrics,
        *,
        node: NodeName,
        pace: PublishIntervals = PublishIntervals(),
        on_listed: Callable[[Sequence[StoredSlice]], None],
        measure: Callable[[], Awaitable[None]],
    ) -> None:
        self._measure = measure
        self._api = api
        self._offer = offer
        self._on_listed = on_listed
        self._features = ServerFeatures(api, node=node, upgrade_s=pace.upgrade_s, clock=time.monotonic)
        self._metrics = metrics
        self._node = node
        self._pace = pace
        self._accepted: dict[str, Document] = {}
        self._withheld = Fault()
        self._failure = Fault()
        self._rejections = 0
        self._may_exhaust = True
        self._settle_s = pace.settle_s
        self._recheck_at: float | None = None
        self._is_stale = False
        self._timeout: asyncio.Timeout | None = None
        self.fault: str | None = None
        self.published: PublishedDevices | None = None

    def offer_changed(self) -> None:
        """Makes the loop compare at once, because the devices or their taints changed. Must be called on the event loop."""
        self._is_stale = True
        if self._timeout is not None and not self._timeout.expired():
            self._timeout.reschedule(asyncio.get_running_loop().time())

    @property
    def is_watching(self) -> bool:
        """Whether the publisher has published and is watching the slices, including those of other drivers."""
        return self.published is not None and not self._failure.reason

    @property
    def failure(self) -> str | None:
        """Why the last attempt failed. Unlike `fault`, it includes an unreachable API server and the first rejections."""
        return self._failure.reason or None

    async def serve(self) -> None:
        """Publishes, until cancelled."""
        retry_delays, rejection_delays = self._retries(backoff.LONGEST_S), self._retries(self._pace.rejected_s)
        while True:
            self._is_stale = False
            try:
                await self._publish_and_watch()
            except NotReady:
                await self._pause(self._pace.poll_s)  # the GPUs are not known yet; `offer_changed` ends the pause
            except (ApiConflict, ApiExpired, _CountersDropped) as exc:
                _log.info("resyncing ResourceSlices", reason=str(exc))
                await self._pause(next(retry_delays))
            except ApiUnavailable as exc:
                self._note_failure("away", exc)
                await self._pause(next(retry_delays))
            except ApiRejected as exc:
                self._note_failure("refused", exc)
                self._rejections += 1
                if self._rejections >= _REJECTIONS_BEFORE_FAULT:
                    self.fault = f"ResourceSlices are not published: {exc}"
                await self._pause(next(rejection_delays))
            else:
                retry_delays, rejection_delays = self._retries(backoff.LONGEST_S), self._retries(self._pace.rejected_s)

    async def _publish_and_watch(self) -> None:
        try:
            version, wrote = await self._sync()
        except ApiUnavailable:
            # The features are reset only here, because a watch can also break without a restart of the API server.
            self._features.forget()
            raise
        self.fault = None
        self._failure.end()
        self._rejections = 0
        await self._until_change(version, within_s=self._next_sync_in_s(wrote=wrote))

    async def _sync(self) -> tuple[str, bool]:
        """Lists the slices and writes what differs. Returns the list's resourceVersion, and whether anything was written."""
        features, is_new = await self._features.detect()
        if is_new:
            self._accepted, self._may_exhaust = {}, True
        node, listed = await self._api.node(), await self._api.list()
        self._on_listed(listed.slices)
        await self._measure()
        planned = self._offer(features, node, listed.of_others)
        offer = await self._for_cluster(planned)
        self._note_withheld(offer.withheld)
        owner = pool.PoolOwner(node=self._node, node_uid=node.uid)
        try:
            wrote = await self._publish(pool.contents(offer.gpus, offer.counter_sets), listed, owner)
        except ApiRejected as exc:
            # A stricter validation of exhausted devices must not keep their taints from being published.
            if offer is not planned and exc.status == HTTPStatus.UNPROCESSABLE_ENTITY:
                self._may_exhaust = False
            raise
        self.published = offer
        self._metrics.published_devices.set(offer.device_count)
        return listed.resource_version, wrote

    async def _for_cluster(self, offer: PublishedDevices) -> PublishedDevices:
        """Returns the devices as Karpenter needs them, if the cluster has it. A node without tainted shares sends no request."""
        exhausted = karpenter.with_exhausted_shares(offer)
        return exhausted if self._may_exhaust and exhausted != offer and await self._api.has_karpenter() else offer

    async def _publish(self, wishes: Sequence[Document], listed: SliceList, owner: pool.PoolOwner) -> bool:
        """Writes what differs. Returns whether it wrote anything."""
        keys = [_key(desired) for desired in wishes]
        self._accepted = {key: self._accepted[key] for key in keys if key in self._accepted}
        settled = [self._accepted.get(key, desired) for key, desired in zip(keys, wishes, strict=True)]
        plan = pool.plan_pool(settled, stored=listed.slices, owner=owner)
        key_of = {pool.generate_name(i, self._node): key for i, key in enumerate(keys)}
        for write in plan.writes:
            self._metrics.slice_writes.labels(write.verb).inc()
            stored = await self._api.apply(write)
            if stored is not None and not isinstance(write, DeleteSlice):
                self._compare(write.document["spec"], stored, key=key_of[write.document["metadata"]["generateName"]])
        if plan.writes:
            _log.info("ResourceSlices written", pool=self._node, generation=plan.generation, writes=len(plan.writes))
        return bool(plan.writes)

    def _compare(self, sent: Document, answer: StoredSlice, *, key: str) -> None:
        """Compares a written slice with what the API server stored, and reports the fields that it dropped.

        From then on, the stored form counts as the desired content with this `key`. Otherwise every sync would write it again.

        Raises:
            _CountersDropped: the slice lost its counters, so the devices must be planned again.
        """
        dropped = differences(sent, answer.spec)
        if not dropped:
            return
        if any(_COUNTERS_FORM.search(path) for path in dropped):
            # During an upgrade two API servers run side by side, and the feature probe reached the other one. The counter sets
            # are written first, so the scheduler does not use the incomplete pool.
            self._features.lose_counters()
            self._metrics.slice_failures.labels("dropped").inc()
            raise _CountersDropped("the API server dropped their counters")
        self._accepted[key] = pool.content(answer.spec)
        self._metrics.slice_failures.labels("dropped").inc()
        _log.error(
            "the API server did not store the ResourceSlice fields as written",
            fields=list(dropped[:_SHOWN_FIELDS]),
            count=len(dropped),
            reason="a feature gate is probably disabled: shares of a device need DRAConsumableCapacity",
        )

    def _next_sync_in_s(self, *, wrote: bool) -> float:
        now = asyncio.get_running_loop().time()
        if wrote:
            self._settle_s = min(self._settle_s * 2, self._pace.calm_s)
            self._recheck_at = now + self._pace.recheck_s
        elif self._recheck_at is not None and now >= self._recheck_at:
            self._settle_s = self._pace.settle_s
            self._recheck_at = None
        return self._jittered(self._pace.poll_s) if self._recheck_at is None else self._recheck_at - now

    async def _until_change(self, version: str, *, within_s: float) -> None:
        """Waits until the slices or the node's devices change, or for at most `within_s` seconds."""
        async with self._at_most(within_s):
            is_changed = False
            while not is_changed:
                async with aclosing(self._api.watch(version, timeout_s=self._jittered(self._pace.watch_s))) as events:
                    async for kind, seen in events:
                        version = seen
                        if kind != _BOOKMARK:
                            is_changed = True
                            break
                # Waits for the other events of the same change. Also slows us down where a server ends each watch at once.
                await asyncio.sleep(self._settle_s)

    async def _pause(self, seconds: float) -> None:
        async with self._at_most(self._jittered(seconds)):
            await asyncio.Event().wait()

    @asynccontextmanager
    async def _at_most(self, seconds: float) -> AsyncIterator[None]:
        """Runs the block until `seconds` have passed or the devices change. A change since they were read cancels it at once."""
        try:
            async with asyncio.timeout(0 if self._is_stale else seconds) as self._timeout:
                yield
        except TimeoutError:
            pass
        finally:
            self._timeout = None

    def _retries(self, longest_s: float) -> Iterator[float]:
        return backoff.delays_s(first_s=self._pace.retry_s, longest_s=longest_s)

    def _jittered(self, seconds: float) -> float:
        return backoff.jittered_s(seconds, chance=self._pace.chance())

    def _note_failure(self, kind: str, failure: Exception) -> None:
        self._metrics.slice_failures.labels(kind).inc()
        if self._failure.begins(str(failure)):
            _log.warning("ResourceSlices not published", reason=str(failure))

    def _note_withheld(self, withheld: tuple[str, ...]) -> None:
        reason = "; ".join(withheld)
        if self._withheld.begins(reason) and reason:
            _log.error("devices are not published", reason=reason)


def _key(content: Document) -> str:
    return json.dumps(content, sort_keys=True)
