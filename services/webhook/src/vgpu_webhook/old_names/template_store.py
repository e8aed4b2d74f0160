"""The templates that pods were given: made when the first pod needs one, and deleted when no pod does."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from contextlib import aclosing, suppress
from datetime import UTC, date, datetime, timedelta

import structlog

from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiAway, ApiConflict, ApiNotFound, ApiRefused
from vgpu_kube.pods import _short_form
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.kept import DAY_LABEL
from vgpu_webhook.cluster.watched import Watched
from vgpu_webhook.old_names.policy.pod_edits import MARK

_log = structlog.get_logger()

_PAUSE_S = 3600.0


class TemplateStore:
    """`known` are the templates of the cluster as they were a moment ago. Several processes may do the same at once."""

    def __init__(self, api: KubeApi, known: Watched[Document]) -> None:
        self._api = api
        self._known = known

    async def ensure(self, template: Document, *, is_dry_run: bool) -> None:
        """Makes the template if it is not there. In a dry run the API server only says whether it would take it.

        Raises:
            ApiAway: the API server does not answer.
            ApiRefused: the API server does not take the template, for example because a policy forbids its claims.
        """
        namespace, name = template["metadata"]["namespace"], template["metadata"]["name"]
        if self._known.get(namespace, name) is not None:
            return
        with suppress(ApiConflict):  # another pod like this one came at the same time
            await self._api.request("POST", _path(namespace), query={"dryRun": "All"} if is_dry_run else None, body=template)

    async def serve(self) -> None:
        """Deletes what no pod needs any more, until cancelled."""
        await self._known.wait_listed()
        while True:
            for namespace, names in self._outdated(datetime.now(UTC).date()).items():
                try:
                    await self._delete_unused(namespace, names)
                except (ApiAway, ApiRefused) as exc:
                    _log.warning("old templates cannot be deleted", namespace=namespace, reason=str(exc))
            await asyncio.sleep(_PAUSE_S)

    def _outdated(self, today: date) -> Mapping[str, set[str]]:
        """By namespace, the templates that no new pod is given. A pod may have got one of yesterday just before midnight."""
        yesterday = str(today - timedelta(days=1))
        found: dict[str, set[str]] = defaultdict(set)
        for template in self._known:
            metadata = template["metadata"]
            if metadata.get("labels", {}).get(DAY_LABEL, yesterday) < yesterday:
                found[metadata["namespace"]].add(metadata["name"])
        return found

    async def _delete_unused(self, namespace: str, names: set[str]) -> None:
        """Deletes those that no pod names. A pod may wait for its claim for days, for example because a quota is used up."""
        unused = set(names)
        # The last selector is for `kubectl debug --copy-to`, which drops the labels of the copy.
        for selector in ({"labelSelector": MARK}, {"labelSelector": _short_form.MARK}, {"fieldSelector": "spec.nodeName="}):
            if unused:
                unused -= await self._used(namespace, selector)
        for name in unused:
            with suppress(ApiNotFound):
                await self._api.request("DELETE", f"{_path(namespace)}/{name}")

    async def _used(self, namespace: str, selector: Mapping[str, str]) -> set[str]:
        used: set[str] = set()
        async with aclosing(self._api.pages(f"/api/v1/namespaces/{namespace}/pods", query=selector)) as pages:
            async for page in pages:
                for pod in page["items"]:
                    used |= {claim.get("resourceClaimTemplateName", "") for claim in pod["spec"].get("resourceClaims", ())}
        return used


def _path(namespace: str) -> str:
    return f"/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaimtemplates"
