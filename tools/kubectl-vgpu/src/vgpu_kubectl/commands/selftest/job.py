"""Creates, reads and deletes the objects of one self-test."""

import secrets
import time
from collections.abc import Iterator
from contextlib import suppress

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.selftest.policy import attach_manifests, kinds, manifests
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, passed
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import latest_warnings
from vgpu_kubectl.output.commands import DELETE_TIMEOUT
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden, NotFound
from vgpu_state import driver

_POLL_S = 0.5
_DELETION_S = 30


def poll(duration_s: float) -> Iterator[float]:
    """Yields the elapsed seconds: first immediately, and then at intervals until the duration has passed."""
    began = time.monotonic()
    yield 0.0
    while time.monotonic() - began < duration_s:
        time.sleep(_POLL_S)
        yield time.monotonic() - began


class ProbeJob:
    """A Job and its claim. The name is chosen here, so that they can be deleted even if the response to the creation is lost."""

    def __init__(self, api: Api) -> None:
        self.name = f"{driver.SELFTEST_PREFIX}{secrets.token_hex(4)}"
        self._api = api
        self._may_exist: list[tuple[str, str]] = []  # resource and name

    def create(self, pod: Document, *, limit_bytes: int, lifetime_s: int, scope: kinds.Scope) -> None:
        job = self._create("jobs", manifests.plan_job(self.name, pod, lifetime_s=lifetime_s))
        if not scope.is_resource:
            self._create("resourceclaims", kinds.adapt_claim(manifests.plan_claim(job, limit_bytes), scope))

    def create_without_gpu(self, pod: Document, *, lifetime_s: int) -> None:
        job = self._create("jobs", manifests.plan_job(self.name, pod, lifetime_s=lifetime_s))
        self._create("resourceclaims", attach_manifests.plan_opt_in(job))

    def attach(self, pod: Document, limit_bytes: int, gpu_uuids: tuple[str, ...]) -> str:
        """Creates an extension of the Job's pod and its companion, and returns their name."""
        name = f"{self.name}-attach"
        limit_ranges = list(self._api.list_mine("limitranges"))
        claim, companion = attach_manifests.plan_attachment(name, pod, limit_bytes, limit_ranges, gpu_uuids)
        self._create("resourceclaims", claim)
        self._create("pods", companion)
        return name

    def read_pod(self) -> Document | None:
        selector = f"batch.kubernetes.io/job-name={self.name}"
        return next(self._api.list_all("pods", namespace=self._api.namespace, labelSelector=selector), None)

    def read_log(self, pod: Document) -> str:
        path = f"/api/v1/namespaces/{self._api.namespace}/pods/{pod['metadata']['name']}/log?container={manifests.CONTAINER}"
        return self._api.read(path).decode(errors="replace")

    def read_warnings(self) -> list[str]:
        """Returns the Job's warning Events, which explain why it has no pod."""
        return latest_warnings(self._api.list_mine("events", fieldSelector=f"involvedObject.name={self.name}"))

    def delete(self) -> Check:
        """Deletes the Job, and waits until it, its pod and its claim are gone. Returns the check `cleanup`."""
        if not self._may_exist:
            return passed("cleanup", "nothing was created")
        job = f"job/{self.name} -n {self._api.namespace}"
        try:
            with suppress(NotFound):
                self._api.delete_mine("jobs", self.name)
            if any(not any(self._exists(*reference) for reference in self._may_exist) for _ in poll(_DELETION_S)):
                has_claim = ("resourceclaims", self.name) in self._may_exist
                return passed("cleanup", f"the Job{', its pod and its claim' if has_claim else ' and its pod'} are deleted")
        except ApiFailed as failure:
            return failed(
                "cleanup", str(failure), markup(t"wait until the Job expires, or run `kubectl delete {job} {DELETE_TIMEOUT}`")
            )
        return failed("cleanup", f"{job} is still terminating after {_DELETION_S} s", "check the node's kubelet and dra-plugin")

    def _create(self, resource: str, document: Document) -> Document:
        self._may_exist.append((resource, document["metadata"]["name"]))
        try:
            return self._api.create_mine(resource, document)
        except Forbidden, NotFound:
            self._may_exist.pop()
            raise

    def _exists(self, resource: str, name: str) -> bool:
        try:
            self._api.get_mine(resource, name)
        except NotFound:
            return False
        return True
