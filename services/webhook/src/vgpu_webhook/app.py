"""Assembles the webhook: its cache of the cluster, its admission handlers, and its server."""

import asyncio
import os
import socket
import sys
from collections.abc import Coroutine, Mapping
from functools import partial
from typing import Any, NoReturn

from vgpu_daemon import logs, memory, run
from vgpu_daemon.api_outage import ApiOutage
from vgpu_daemon.http.endpoint import Endpoint
from vgpu_kube.cluster.leader import Election
from vgpu_kube.connection import KubeApi, connect
from vgpu_webhook import config
from vgpu_webhook.admission import AdmissionHandler
from vgpu_webhook.budgets.reservations import Reservations
from vgpu_webhook.budgets.service import Budgets
from vgpu_webhook.budgets.validator import ALLOCATION_SUBJECTS
from vgpu_webhook.certificates.mounted import MountedCertificate
from vgpu_webhook.certificates.shared import SharedCertificate
from vgpu_webhook.certificates.upkeep import Certificates
from vgpu_webhook.claims.translation import ClaimTranslation
from vgpu_webhook.claims.validator import ClaimValidator
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.config import Config
from vgpu_webhook.conversion.converter import LegacyConverter, ShortFormConverter
from vgpu_webhook.conversion.policy import short_form
from vgpu_webhook.conversion.quota.claims import ClaimQuotaValidator
from vgpu_webhook.conversion.quota.status import QuotaStatus
from vgpu_webhook.conversion.quota.usage import QuotaUsage
from vgpu_webhook.conversion.quota.validator import QuotaValidator
from vgpu_webhook.entries.entries import WebhookEntries
from vgpu_webhook.metadata.validator import MetadataValidator
from vgpu_webhook.metrics import Metrics
from vgpu_webhook.packing.claims import ClaimGrouping
from vgpu_webhook.packing.evictions import validate_eviction
from vgpu_webhook.packing.hints.forwarding import LeaderProxy
from vgpu_webhook.packing.hints.service import NodeHints
from vgpu_webhook.packing.pods import PodSteering
from vgpu_webhook.packing.shares import ShareSpreading
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator
from vgpu_webhook.serving.listener import open_listener
from vgpu_webhook.serving.server import AdmissionServer


class App:
    """One replica of the webhook. Construct it on the event loop."""

    def __init__(self, settings: Config) -> None:
        self._config = settings
        self._metrics = Metrics()
        self._api = KubeApi(partial(connect, user_agent=config.PROG), outage=ApiOutage(self._metrics.registry))
        self._cluster = ClusterView(self._api)
        self._metrics.is_up_to_date.set_function(lambda: self._cluster.fault is None)
        self._entries = WebhookEntries(self._api, lambda: self._cluster.scheduler.release)
        self._certificates = Certificates(self._entries, self._metrics, now=self._api.now)
        self._old_names = LegacyConverter(
            self._api,
            self._cluster,
            unit_mib=settings.old_memory_unit_mib,
            settings=settings.old_names,
            has_packing=partial(self._entries.has_subject, "packing"),
        )
        self._quota_usage = QuotaUsage(self._api, self._cluster, settings.old_names, unit_mib=settings.old_memory_unit_mib)
        self._quota_status = QuotaStatus(self._api, self._quota_usage, partial(self._entries.has_subject, "old-names"))
        self._pods = PodValidator(ClaimFinder(self._api, self._cluster), self._cluster, settings.containers)
        self._short_form = ShortFormConverter(self._api, self._cluster, self._pods.validate_planned)
        self._short_usage = QuotaUsage(self._api, self._cluster, short_form.SETTINGS, unit_mib=1)
        self._short_status = QuotaStatus(self._api, self._short_usage, partial(self._entries.has_subject, "short-form"))
        self._steering = PodSteering(
            self._api,
            self._cluster,
            settings.node_policy,
            legacy_domain=settings.old_names.domain,
            packs_itself=self._has_hints_or_karpenter,
        )
        self._budgets = Budgets(
            self._api,
            self._cluster,
            Reservations(self._api, settings.namespace),
            sees_allocations=lambda: all(map(self._entries.has_subject, ALLOCATION_SUBJECTS)),
            is_ready=lambda: self._fault() is None,
        )
        self._identity = f"{socket.gethostname()}_{settings.listen}"
        self._election = Election(self._api, namespace=settings.namespace, name="vgpu-node-hints", identity=self._identity)
        self._hints = NodeHints(self._api, self._cluster, self._election, self._metrics)
        self._early_hints = LeaderProxy(
            self._hints.review,
            leader=self._leader_address,
            path=partial(self._entries.path_of, "node-hints"),
            fingerprint=lambda: self._certificates.fingerprint,
        )
        self._known = asyncio.Event()
        self._server = AdmissionServer(self._handlers(), self._entries, self._metrics, self._known)

    def _handlers(self) -> Mapping[str, AdmissionHandler]:
        """Returns the admission handlers by subject, which is the first part of an entry's name in a webhook configuration."""
        claims = ClaimValidator(
            self._cluster, larger_gpus_may_come=self._config.larger_gpus_may_come, validate_owner=self._pods.validate_owner
        )
        has_packing = partial(self._entries.has_subject, "packing")
        metadata = MetadataValidator(
            self._cluster,
            legacy_resources=self._config.old_names.resources,
            has_packing=has_packing,
            legacy_settings=self._config.old_names,
            has_old_names=partial(self._entries.has_subject, "old-names"),
        )
        legacy_quota = QuotaValidator(self._api, self._quota_usage, self._quota_status, self._config.namespace)
        short_quota = QuotaValidator(self._api, self._short_usage, self._short_status, self._config.namespace)
        spreading = ShareSpreading(
            self._api,
            self._cluster,
            self._config.gpu_policy,
            legacy_domain=self._config.old_names.domain,
            needs_exact_requests=self._has_hints_or_karpenter,
        )
        claim_quota = ClaimQuotaValidator(self._api, self._cluster, short_form=self._short_usage, legacy=self._quota_usage)
        pods = partial(self._pods.validate_new_pod, planners=(self._short_form.plan_templates, self._old_names.plan_templates))
        return {
            "claims": claims,
            "nvidia-claims": ClaimTranslation(self._cluster),
            "memory-budget": self._budgets.validator,
            "cores-budget": self._budgets.validator,
            "reservations": self._pods.validate_reservation,
            "pods": partial(self._budgets.backlog.validate_new_pod, pods),
            "workloads": self._pods.review_workload,
            "metadata": metadata,
            "old-names": self._old_names.mutate,
            "old-names-workloads": partial(self._old_names.review_workload, quotas=claim_quota.explain_planned),
            "old-names-quota": partial(self._old_names.validate_final, legacy_quota),
            "short-form": self._short_form.mutate,
            "short-form-workloads": partial(self._short_form.review_workload, quotas=claim_quota.explain_planned),
            "short-form-quota": partial(self._short_form.validate_final, short_quota),
            "claim-quota": claim_quota,
            "spreading": spreading,
            "packing": self._steering.mutate,
            "packing-workloads": self._steering.review_workload,
            "descheduler": partial(validate_eviction, self._api),
            "node-hints": self._early_hints,
            "topology": ClaimGrouping(self._cluster, self._config.topology_policy),
        }

    async def serve(self, stop: asyncio.Event) -> None:
        """Serves until `stop` is set.

        Raises:
            StartFailed: an address cannot be used.
        """
        settings = self._config
        endpoint = Endpoint(
            live=lambda: None, ready=self._fault, directories=lambda: (), metrics=self._metrics.registry, debug={}
        )
        listener = open_listener(settings.listen, settings.descriptor_store)
        async with endpoint.serve(tcp=settings.http_listen, unix=settings.debug_socket) as debug_socket:
            debug_socket.take_name()
            memory.freeze_heap()
            work = {
                **self._cluster.background(),
                "known": self._wait_synced(),
                **self._entries.background(),
                **self._certificate(),
            }
            work |= {
                "old names": self._old_names.serve(self._quota_status.is_installed),
                "quotas": self._report_quotas(),
                "short form": self._short_form.serve(self._short_status.is_installed),
                "short-form quotas": self._short_status.serve(),
                "reviews": self._serve_reviews(listener),
            }
            work |= {"packing": self._steering.serve(), **self._budgets.background(), **self._node_hints()}
            async with run.background_tasks(work):
                await stop.wait()
                await self._server.drain()

    def _has_hints_or_karpenter(self) -> bool:
        """Returns whether spreading would cost a pod its node hint, or keep Karpenter from consolidating its node."""
        return self._config.has_node_hints or bool(self._cluster.karpenter.is_installed)

    def _fault(self) -> str | None:
        """Returns why this replica is not ready. A cache that becomes stale later is no reason: it is better than no webhook."""
        unknown = None if self._known.is_set() else self._cluster.fault or self._budgets.usage.fault
        return self._entries.fault or self._certificates.fault or unknown

    def _certificate(self) -> Mapping[str, Coroutine[Any, Any, None]]:
        """Returns the tasks that keep the certificate valid, whether it is mounted or generated."""
        folder = self._config.certificate_dir
        if folder is not None:
            return {"certificate": self._certificates.serve(MountedCertificate(folder, now=self._api.now))}
        own = SharedCertificate(self._api, self._config.namespace, on_change=self._certificates.poll_now)
        return {**own.background(), "certificate": self._certificates.serve(own)}

    def _node_hints(self) -> Mapping[str, Coroutine[Any, Any, None]]:
        if not self._config.has_node_hints:
            return {}
        return {"node hints": self._hints.serve(), "forwarded reviews": self._early_hints.serve()}

    def _leader_address(self) -> str:
        """Returns where the replica that writes node hints serves reviews. "" if that is this one, or if none is known."""
        holder = self._election.holder
        return "" if holder == self._identity else holder.rpartition("_")[2]

    async def _wait_synced(self) -> None:
        await self._cluster.wait_known()
        await self._budgets.usage.wait_known()
        self._known.set()

    async def _report_quotas(self) -> None:
        await self._known.wait()  # the usage depends on the sizes of the GPUs
        await self._quota_status.serve()

    async def _serve_reviews(self, listener: socket.socket) -> None:
        """Serves admission requests. Connections wait until there is a certificate."""
        await self._certificates.wait_loaded()
        await self._server.serve(listener, self._certificates.context)


def main() -> NoReturn:
    """The console script."""
    logs.configure(service="webhook")

    async def serve(stop: asyncio.Event) -> None:
        await App(config.parse_config(sys.argv[1:], os.environ)).serve(stop)

    run.run(serve, prog=config.PROG)
