"""The values behind a denial by the webhook. They reach `kubectl vgpu` as `details.causes` of the API server's Status. Pure."""

import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, dataclass

from vgpu_kube.documents import Document, JsonObject, MalformedDocument
from vgpu_state.objects.messages import Message


@dataclass(frozen=True, slots=True, kw_only=True)
class OverBudget:
    """The cause of a denial by a budget.

    `left` is what remains of the `capacity`: bytes of `memory`, or percent of `cores`. It can be negative. `facts` describes the
    budget and its usage.
    """

    capacity: str
    left: int
    facts: str


@dataclass(frozen=True, slots=True)
class LargerThanAnyGpu:
    """No GPU has that much memory or compute."""


Cause = OverBudget | LargerThanAnyGpu
_CAUSES = {cause_type.__name__: cause_type for cause_type in (OverBudget, LargerThanAnyGpu)}


class Denial(Message):
    """A message that also has its `cause`."""

    __slots__ = ("cause",)
    cause: Cause


def with_cause(message: str, cause: Cause) -> Denial:
    denial = Denial(message)
    denial.cause = cause
    return denial


def encode_causes(messages: Iterable[str]) -> list[Document]:
    """A StatusCause for each message that has a cause."""
    causes = (message.cause for message in messages if isinstance(message, Denial))
    return [{"reason": type(cause).__name__, "message": json.dumps(asdict(cause))} for cause in causes]


def decode_causes(status: Document) -> tuple[Cause, ...]:
    """Returns our causes in a Status. Empty if it is malformed."""
    with suppress(MalformedDocument, TypeError, ValueError):
        causes = ((entry.text_or_none("reason"), entry) for entry in JsonObject(doc=status).inner("details").entries("causes"))
        return tuple(_CAUSES[name](**json.loads(entry.text("message"))) for name, entry in causes if name in _CAUSES)
    return ()
