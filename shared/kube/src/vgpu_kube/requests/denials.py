"""The values behind a denial by the webhook. They reach `kubectl vgpu` as `details.causes` of the API server's Status. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, dataclass

from vgpu_kube.documents import Document, JsonObject, MalformedDocument


@dataclass(frozen=True, slots=True, kw_only=True)
class OverBudget:
    """`left` is what the budget has left of the `capacity`: bytes of `memory`, or percent of `cores`. It can be negative.

    `facts` describes the budget and its usage.
    """

    capacity: str
    left: int
    facts: str


@dataclass(frozen=True, slots=True)
class LargerThanAnyGpu:
    """No GPU has that much memory or compute."""


Cause = OverBudget | LargerThanAnyGpu
_CAUSES = {one.__name__: one for one in (OverBudget, LargerThanAnyGpu)}


class Denial(str):
    """A message that also has its `cause`."""

    __slots__ = ("cause",)
    cause: Cause


def with_cause(message: str, cause: Cause) -> Denial:
    denial = Denial(message)
    denial.cause = cause
    return denial


def encode_causes(messages: Iterable[str]) -> list[Document]:
    """A StatusCause for each message that has a cause."""
    causes = (one.cause for one in messages if isinstance(one, Denial))
    return [{"reason": type(one).__name__, "message": json.dumps(asdict(one))} for one in causes]


def decode_causes(status: Document) -> tuple[Cause, ...]:
    """Ours among the causes of a Status. Empty if it is malformed, or from a webhook before 0.3.0."""
    with suppress(MalformedDocument, TypeError, ValueError):
        causes = ((one.text_or_none("reason"), one) for one in JsonObject(doc=status).inner("details").entries("causes"))
        return tuple(_CAUSES[name](**json.loads(one.text("message"))) for name, one in causes if name in _CAUSES)
    return ()
