"""Lets pods share one evaluation during a refresh, because thousands may wait and each visits every node. Pure.

An evaluation gets a pod and its claims as documents that record what is read. Its answer holds for each pod that has the same
values in those fields. So no list of the relevant fields exists, and a new rule cannot give a pod the cause of another.

Only the random identifiers count as equal: the pod's UID, and the names of the claims that were generated for it.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from typing import Any

from vgpu_kube import fields
from vgpu_kube.budgets import owning_pod
from vgpu_kube.documents import Document

_WORD = re.compile(r"[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?")

type _Shape = tuple[bool, tuple[tuple[str, _Shape], ...]]
"""`_Reads` as a value."""


class SharedAnswers[Answer]:
    """The answers of one refresh, from at most `limit` evaluations. One that names its pod or its claim is for that pod alone."""

    def __init__(self, *, limit: int) -> None:
        self._evaluations_left = limit
        self._answers: defaultdict[_Shape, dict[Hashable, tuple[Answer, set[str]]]] = defaultdict(dict)

    def find(
        self,
        pod: Document,
        claims: Sequence[Document],
        evaluate: Callable[[Document, Sequence[Document]], Answer],
        *,
        given: Hashable = None,
    ) -> Answer | None:
        """Returns the answer, or None if the limit is reached. `given` is all else that `evaluate` knows about this pod."""
        subject, values = {"pod": pod, "claims": list(claims)}, _Values(pod, claims)
        for shape, answers in self._answers.items():
            if (shared := answers.get((given, values.of(subject, shape)))) and shared[1].isdisjoint(values.names):
                return shared[0]
        if not self._evaluations_left:
            return None
        self._evaluations_left -= 1
        recorded = _Recorded(subject, reads := _Reads())
        answer = evaluate(recorded["pod"], recorded["claims"])
        if (words := set(_WORD.findall(repr(answer)))).isdisjoint(values.names):
            shape = reads.shape()
            self._answers[shape][given, values.of(subject, shape)] = answer, words
        return answer


def without_names(text: str, pod: Document, claims: Sequence[Document]) -> str:
    """Removes the names of the pod and of its generated claims."""
    names = _Values(pod, claims).names
    return _WORD.sub(lambda word: "" if word[0] in names else word[0], text)


def _generated_names(claims: Sequence[Document]) -> list[str]:
    """Returns the names of the claims that were generated for a pod, and have no allocation yet."""
    named = (claim for claim in claims if "name" in fields.mapping(claim, "metadata"))
    return [claim["metadata"]["name"] for claim in named if owning_pod(claim) and not claim.get("status")]


class _Reads:
    """What was read of an object: these fields, and all its keys if it `is_listed`. The entries of a list share one."""

    def __init__(self) -> None:
        self.is_listed = False
        self.fields: defaultdict[str, _Reads] = defaultdict(_Reads)

    def shape(self) -> _Shape:
        return self.is_listed, tuple((name, self.fields[name].shape()) for name in sorted(self.fields))


class _Values:
    """Reduces a pod's documents to the values that an evaluation has read. `names` are its own and its generated claims'."""

    def __init__(self, pod: Document, claims: Sequence[Document]) -> None:
        self._uid = pod["metadata"].get("uid")
        self._aliases = {name: ("generated", position) for position, name in enumerate(_generated_names(claims))}
        self.names = {pod["metadata"]["name"], *self._aliases}

    def of(self, value: Any, shape: _Shape, field: str = "") -> Hashable:
        if isinstance(value, str):
            return ("uid",) if field == "uid" and value == self._uid else self._aliases.get(value, value)
        if isinstance(value, dict):
            is_listed, read = shape
            found = [self.of(value[name], below, name) if name in value else ... for name, below in read]
            return dict, tuple(value) if is_listed else bool(value), *found
        if isinstance(value, list):
            return list, *[self.of(entry, shape) for entry in value]
        return (value,)


class _Recorded(dict[str, Any]):
    """A JSON object that records what is read."""

    # Those of dict would bypass the methods below.
    get: Any = Mapping.get
    keys: Any = Mapping.keys
    items: Any = Mapping.items
    values: Any = Mapping.values
    __contains__: Any = Mapping.__contains__
    __eq__: Any = Mapping.__eq__

    def __init__(self, document: Document, reads: _Reads) -> None:
        super().__init__(document)
        self._document, self._reads = document, reads

    def __getitem__(self, name: str) -> Any:
        below = self._reads.fields[name]  # also if it is absent
        return _record(self._document[name], below)

    def __iter__(self) -> Iterator[str]:
        self._reads.is_listed = True
        return iter(self._document)

    def __len__(self) -> int:
        self._reads.is_listed = True
        return len(self._document)

    def __bool__(self) -> bool:
        return bool(self._document)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __repr__(self) -> str:
        return repr({**self})


def _record(value: Any, reads: _Reads) -> Any:
    if isinstance(value, dict):
        return _Recorded(value, reads)
    return [_record(entry, reads) for entry in value] if isinstance(value, list) else value
