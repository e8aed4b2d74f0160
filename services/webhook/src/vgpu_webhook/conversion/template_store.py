"""Creates the template of a converted pod when the first pod needs it, and deletes it when no pod references it.

Each day has its own template, so a ResourceQuota on their number must allow three for each distinct request.
"""

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from contextlib import aclosing, suppress
from datetime import date, timedelta

import structlog

from vgpu_kube.cluster.kept import DAY_LABEL
from vgpu_kube.cluster.watched import WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.pods import short_form
from vgpu_webhook.admission import Document
from vgpu_webhook.conversion.policy.pod_edits import MARK

_log = structlog.get_logger()

_PAUSE_S = 3600.0
# The selectors find the usual users of a template cheaply. All pods are listed only for what remains.
_POD_QUERIES: tuple[Mapping[str, str], ...] = ({"labelSelector": MARK}, {"labelSelector": short_form.MARK}, {})


class TemplateStore:
    """The generated templates. `known` is the cache of all templates. Several replicas may run at once."""

    def __init__(self, api: KubeApi, known: WatchCache[Document]) -> None:
        self._api = api
        self._known = known

    async def ensure(self, template: Document, *, is_dry_run: bool) -> None:
        """Creates the template unless it exists. In a dry run, the API server only validates it.

        Raises:
            ApiUnavailable: the API server is unavailable.
            ApiRejected: the API server rejects the template, for example because a policy forbids its claims.
        """
        namespace, name = template["metadata"]["namespace"], template["metadata"]["name"]
        if self._known.get(namespace, name) is not None:
            return
        with suppress(ApiConflict):  # an equal pod was created at the same time
            await self._api.request("POST", _path(namespace), query={"dryRun": "All"} if is_dry_run else None, body=template)

    async def serve(self) -> None:
        """Deletes unused templates periodically, until cancelled."""
        await self._known.wait_listed()
        while True:
            for namespace, uids in self._outdated(self._api.now().date()).items():
                try:
                    await self._delete_unused(namespace, uids)
                except (ApiUnavailable, ApiRejected) as exc:
                    _log.warning("old templates cannot be deleted", namespace=namespace, reason=str(exc))
            await asyncio.sleep(_PAUSE_S)

    def _outdated(self, today: date) -> Mapping[str, Mapping[str, str]]:
        """The UIDs of the generated templates that no new pod is given, by namespace and name.

        A user's copy keeps the label, so the name must be a generated one too.
        """
        outdated: dict[str, dict[str, str]] = defaultdict(dict)
        for template in self._known:
            metadata = template["metadata"]
            if short_form.is_generated_name(metadata["name"]) and _is_of_another_day(metadata.get("labels", {}), today):
                outdated[metadata["namespace"]][metadata["name"]] = metadata["uid"]
        return outdated

    async def _delete_unused(self, namespace: str, uids: Mapping[str, str]) -> None:
        """Deletes the templates that no pod references. A pod may wait for its claim for days, for example because of a quota."""
        unused = set(uids)
        for query in _POD_QUERIES:
            if unused:
                unused -= await self._used(namespace, query)
        for name in sorted(unused):
            options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": uids[name]}}
            with suppress(ApiNotFound, ApiConflict):  # another replica was first, and the name may be in use again
                await self._api.request("DELETE", f"{_path(namespace)}/{name}", body=options)
                _log.info("unused template deleted", namespace=namespace, resource=f"resourceclaimtemplates/{name}")

    async def _used(self, namespace: str, selector: Mapping[str, str]) -> set[str]:
        used: set[str] = set()
        async with aclosing(self._api.pages(f"/api/v1/namespaces/{namespace}/pods", query=selector)) as pages:
            async for page in pages:
                for pod in page["items"]:
                    used |= {claim.get("resourceClaimTemplateName", "") for claim in pod["spec"].get("resourceClaims", ())}
        return used


def _is_of_another_day(labels: Mapping[str, str], today: date) -> bool:
    """Whether the template's day is more than one day from today.

    A pod may have got yesterday's template just before midnight. One from beyond tomorrow comes from a wrong clock.
    """
    try:
        return abs(date.fromisoformat(labels.get(DAY_LABEL, "")) - today) > timedelta(days=1)
    except ValueError:
        return False


def _path(namespace: str) -> str:
    return f"/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaimtemplates"
