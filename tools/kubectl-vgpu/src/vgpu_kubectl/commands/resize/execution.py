"""Executes a plan: creates the new extension, waits for the node, then deletes the old ones.

Until the first deletion, every failure rolls back. A pod's deletion cannot be undone, so from then on the node finishes alone.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import REASON_RESIZED, REASON_SHRINK_PENDING
from vgpu_kube.requests.denials import decode_causes
from vgpu_kubectl.commands.resize.interrupts import Interrupts, poll
from vgpu_kubectl.extensions import manifests, progress
from vgpu_kubectl.extensions.lookup import find
from vgpu_kubectl.extensions.obstacles import ExtensionRejected
from vgpu_kubectl.extensions.plan import Plan
from vgpu_kubectl.extensions.target import Extension, Phase, Target, extension_claims, is_live
from vgpu_kubectl.markup import Command, markup
from vgpu_kubectl.output.commands import DELETE_TIMEOUT, add_flags
from vgpu_kubectl.output.terminal.printing import print_stderr
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden, NotFound, Rejected

_ROLLBACK_S = 30
_USUAL_S = 0.8  # most changes are in force by then, so polling for problems starts only afterwards


class Execution:
    """One change of one container. `reconnect` opens another connection to the same API server.

    The changes of one command share their `interrupts`, so that a signal between two of them is not lost.
    """

    def __init__(
        self,
        api: Api,
        target: Target,
        *,
        timeout_s: int,
        reconnect: Callable[[], AbstractContextManager[Api]],
        interrupts: Interrupts,
    ) -> None:
        self._api = api
        self._target = target
        self._timeout_s = timeout_s
        self._deadline_s = time.monotonic() + timeout_s
        self._reconnect = reconnect
        self._interrupts = interrupts
        self._reported: set[str] = set()
        self._applied: list[str] = []
        self._created: list[Extension] = []

    def run(self, plan: Plan, documents: Sequence[Document]) -> None:
        """Returns when the new limits are in force, and removed capacity is free. `documents` are the manifests of `plan.add`.

        Raises:
            ExtensionRejected: nothing has changed, so another plan can be run.
        """
        self._deadline_s, self._applied = time.monotonic() + self._timeout_s, []
        self._interrupts.check()
        for kept in plan.keep:
            self._wait_until_applied(kept)
        _delete(self._api, self._target.in_phase(Phase.UNUSED))  # they count against quotas and budgets
        if plan.add:
            # A claim that the budget admits and a quota then rejects would hold its room in the budget for 90 s.
            check_admitted(self._api, documents)
            claim, companion = documents
            replaced = f", to replace {', '.join(extension.claim for extension in plan.remove)}" if plan.remove else ""
            self._report(f"reserving {plan.add.size} with companion pod {companion['metadata']['name']}{replaced}")
            self._add(claim, companion, no_room=plan.add.no_room)
        else:
            self._check_still_applied()
            self._interrupts.check()
        if plan.remove:
            self._remove(plan.remove, added=self._created[-1] if plan.add else None)
            self._check_still_applied()

    def _add(self, claim: Document, companion: Document, *, no_room: str) -> None:
        added = Extension(claim=claim["metadata"]["name"], companions=(companion["metadata"]["name"],))
        self._created.append(added)
        try:
            with _admission():
                self._api.create_mine("resourceclaims", claim)
            self._check_no_concurrent_change()
            with _admission():
                created = self._api.create_mine("pods", companion)
            with suppress(Forbidden):  # the target then remains the owner, and an evicted companion leaves its claim unused
                self._api.patch_mine("resourceclaims", added.claim, {"metadata": manifests.owned_by(created)})
            self._wait_until_applied(added, no_room)
            self._read_live("pods", self._target.name)  # the node also starts the companion of a terminated target
            self._check_still_applied()
            self._interrupts.check()
        except BaseException:
            self._roll_back(added)
            self._interrupts.check()
            raise

    def _check_no_concurrent_change(self) -> None:
        """Rejects a concurrent change.

        Two commands that start from the same size would both add the difference. At least one sees the other's claim.
        """
        known = {extension.claim for extension in (*self._created, *self._target.extensions)}
        claims = self._api.list_all("resourceclaims", namespace=self._api.namespace)
        if any(
            claim["metadata"]["name"] not in known for claim in extension_claims(self._target.pod, self._target.container, claims)
        ):
            raise Rejected(f"another command is changing {self._target}; try again")

    def _wait_until_applied(self, extension: Extension, no_room: str = "") -> None:
        """Waits for dra-plugin's Event, which is faster but can be dropped, or for the companion's status."""
        name, waiting = extension.companions[0], "waiting for the companion pod"
        for elapsed_s in self._poll():
            applied = self._events(self._target.name, f"reason={REASON_RESIZED}")
            companion = self._read_live("pods", name)
            if progress.is_prepared(companion) or progress.messages_about(extension.claim, applied):
                self._applied.append(name)
                return
            if elapsed_s >= _USUAL_S:
                self._read_live("pods", self._target.name)
                self._read_live("resourceclaims", extension.claim)
                warnings = list(self._events(name, "type=Warning"))
                waiting = progress.describe_wait(companion, warnings, elapsed_s=elapsed_s, no_room=no_room)
                self._report(waiting)
        raise ApiFailed(markup(t"timed out after {self._timeout_s} s {waiting}; run `kubectl vgpu doctor`, or raise --timeout"))

    def _check_still_applied(self) -> None:
        """Rejects the change if an eviction or another command has deleted a companion that the new size depends on."""
        for name in self._applied:
            self._read_live("pods", name)

    def _read_live(self, resource: str, name: str) -> Document:
        document = find(self._api, resource, name)
        if document is None or not is_live(document):
            reason = fields.status(document or {}).get("message")
            raise Rejected(
                markup(t"{resource}/{name} was deleted or terminated during the change")
                + (markup(t": {reason}") if reason else "")
            )
        return document

    def _roll_back(self, added: Extension) -> None:
        outcome = markup(t"the rollback failed; run {Command(delete_command(self._api.namespace, [added]))}")
        try:
            outcome = _undo(self._api, added)
        except ApiFailed:
            # SIGTERM to the process group, as timeout(1) sends it, also terminates kubectl proxy.
            with suppress(ApiFailed), self._reconnect() as api:
                outcome = _undo(api, added)
        finally:
            print_stderr(add_flags(outcome, self._api.kubectl_flags))

    def _remove(self, extensions: Sequence[Extension], *, added: Extension | None) -> None:
        try:
            _delete(self._api, extensions)
        except BaseException as error:
            if added and isinstance(error, Forbidden) and self._are_intact(extensions):  # after a timeout it may yet happen
                self._roll_back(added)
            else:
                self._report(markup(t"the change is incomplete; run {Command(delete_command(self._api.namespace, extensions))}"))
            raise
        self._report(f"releasing {', '.join(extension.claim for extension in extensions)}")
        try:
            self._wait_until_released(extensions)
        except BaseException:
            self._report("the release cannot be undone, and continues in the background; repeat the command to wait for it")
            raise

    def _are_intact(self, extensions: Sequence[Extension]) -> bool:
        try:
            companions = [find(self._api, "pods", name) for extension in extensions for name in extension.companions]
        except ApiFailed:
            return False
        return all(companion and is_live(companion) for companion in companions)

    def _wait_until_released(self, extensions: Sequence[Extension]) -> None:
        for _ in self._poll():
            extensions = [extension for extension in extensions if _exists(self._api, extension)]
            if not extensions:
                return
            events = list(self._events(self._target.name, f"reason={REASON_SHRINK_PENDING}"))
            for extension in extensions:
                for message in progress.messages_about(extension.claim, events):
                    self._report(message)
        raise ApiFailed(
            f"timed out after {self._timeout_s} s waiting for node {self._target.node} to release the capacity; "
            f"see the Events of pod {self._target.name}"
        )

    def _poll(self) -> Iterator[float]:
        return self._interrupts.poll(self._deadline_s - time.monotonic())

    def _events(self, pod: str, selector: str) -> Iterator[Document]:
        return self._api.list_mine("events", fieldSelector=f"involvedObject.name={pod},{selector}")

    def _report(self, message: str) -> None:
        if message not in self._reported:
            self._reported.add(message)
            print_stderr(add_flags(message, self._api.kubectl_flags))


def delete_command(namespace: str, extensions: Sequence[Extension]) -> str:
    names = " ".join(f"{resource}/{name}" for resource, name in _objects(extensions))
    return f"kubectl delete -n {namespace} --ignore-not-found {names} {DELETE_TIMEOUT}"


def check_admitted(api: Api, documents: Sequence[Document]) -> None:
    """Returns if the API server would create the claim and the companion of an extension."""
    for resource, document in zip(("resourceclaims", "pods"), documents, strict=False):
        with _admission():
            api.validate_mine(resource, document)


@contextmanager
def _admission() -> Iterator[None]:
    try:
        yield
    except Forbidden as error:
        raise ExtensionRejected(str(error), causes=decode_causes(error.status)) from error


def _undo(api: Api, added: Extension) -> str:
    _delete(api, [added])
    if any(not _exists(api, added) for _ in poll(_ROLLBACK_S)):
        return "rolled back: nothing has changed"
    return f"rolling back: companion pod {added.claim} is still terminating"


def _delete(api: Api, extensions: Sequence[Extension]) -> None:
    """Deletes the extensions. A finalizer keeps each claim allocated until its companion is gone."""
    for resource, name in _objects(extensions):
        with suppress(NotFound):
            api.delete_mine(resource, name, propagation="Background")


def _exists(api: Api, extension: Extension) -> bool:
    return any(find(api, resource, name) for resource, name in _objects([extension]))


def _objects(extensions: Sequence[Extension]) -> Iterator[tuple[str, str]]:
    for extension in extensions:
        yield from (("pods", name) for name in extension.companions)
        yield "resourceclaims", extension.claim
