"""Reads the fields of a Kubernetes object with type checks. An error names the object and the field's full path."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from vgpu_kube.quantity import parse_exactly, parse_quantity
from vgpu_state import ids, jsonshape
from vgpu_state.errors import MalformedInput

Document = Mapping[str, Any]
"""A Kubernetes object, or a part of one, as parsed JSON."""
MutableDocument = dict[str, Any]

MAX_FINDINGS = 32  # a claim has room for tens of thousands of unknown fields


class MalformedDocument(MalformedInput):
    """Raised when a field is missing, unknown or malformed. `path` is the field's path in the document."""

    def __init__(self, sentence: str, *, path: str) -> None:
        super().__init__(sentence)
        self.path = path


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One validation error in a document. `sentence` is the message, which also names the document and the path."""

    path: str
    sentence: str


class Findings:
    """Collects a document's validation errors, so that its reader can continue after one. Keeps the first `MAX_FINDINGS`."""

    def __init__(self) -> None:
        self._found: list[Finding] = []

    @property
    def found(self) -> tuple[Finding, ...]:
        """All findings, in the order in which they were made."""
        return tuple(self._found)

    def add(self, *errors: MalformedDocument) -> None:
        room = MAX_FINDINGS - len(self._found)
        self._found += [Finding(path=error.path, sentence=str(error)) for error in errors[:room]]

    def attempt[**P, T](self, read: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T | None:
        """Calls `read` and returns its result. If it raises MalformedDocument, records a finding and returns None."""
        try:
            return read(*args, **kwargs)
        except MalformedDocument as error:
            self.add(error)
            return None


@dataclass(frozen=True, slots=True, kw_only=True)
class JsonObject:
    """A JSON object within a document. `name` is the document's name in errors, and `path` is the object's path in it.

    A field that is null counts as absent, as in Kubernetes' own types. What cannot be read raises MalformedDocument.
    """

    doc: Mapping[str, Any]
    name: str = ""
    path: str = ""

    def has(self, field: str) -> bool:
        return self.doc.get(field) is not None

    def text(self, field: str) -> str:
        return self._read(jsonshape.text, field)

    def text_or_none(self, field: str) -> str | None:
        """The text. None where it is absent or empty."""
        return self.text(field) or None if self.has(field) else None

    def whole(self, field: str) -> int:
        return self._read(jsonshape.whole, field)

    def flag(self, field: str) -> bool:
        """True or false. False where it is absent."""
        return self.has(field) and self._read(jsonshape.flag, field)

    def word(self, field: str, allowed: Sequence[str]) -> str:
        """The text, which is one of the allowed words."""
        value = self.doc.get(field)
        if isinstance(value, str) and value in allowed:
            return value
        expected = f"expected {'one of ' if len(allowed) > 1 else ''}{', '.join(allowed)}"
        if value is None:
            raise self.error(field, f"is missing; {expected}")
        shown = ids.shown(value) if isinstance(value, str) else f"of type {type(value).__name__}"
        raise self.error(field, f"is {shown}; {expected}")

    def word_or_none(self, field: str, allowed: Sequence[str]) -> str | None:
        return self.word(field, allowed) if self.has(field) else None

    def quantity(self, field: str) -> int:
        """A Kubernetes quantity as a whole number. The API server writes "50", a manifest may say 50."""
        return self._quantity(field, parse_quantity)

    def exact_quantity(self, field: str) -> Decimal:
        """A Kubernetes quantity that is not rounded."""
        return self._quantity(field, parse_exactly)

    def parsed[T](self, field: str, parse: Callable[[str], T]) -> T:
        """Returns the field's text converted by `parse`, which must raise MalformedInput for malformed text."""
        return self._parsed(field, self.text(field), parse)

    def parsed_texts[T](self, field: str, parse: Callable[[str], T]) -> list[T]:
        """Returns each text of a list converted by `parse`. An absent list is empty."""
        texts = self._read(jsonshape.texts, field) if self.has(field) else []
        return [self._parsed(f"{field}[{i}]", text, parse) for i, text in enumerate(texts)]

    def inner(self, field: str) -> JsonObject:
        """The object in the field. An absent one is empty."""
        return self._below(field, self._read(jsonshape.mapping, field) if self.has(field) else {})

    def entries(self, field: str) -> list[JsonObject]:
        """The objects of a list. An absent list is empty."""
        docs = self._read(jsonshape.mappings, field) if self.has(field) else []
        return [self._below(f"{field}[{i}]", doc) for i, doc in enumerate(docs)]

    def unknown(self, known: Collection[str]) -> list[MalformedDocument]:
        """Returns an error for each unknown field, up to `MAX_FINDINGS`."""
        expected = ", ".join(sorted(known))
        unknown = sorted(set(self.doc) - set(known))[:MAX_FINDINGS]
        return [self.error(ids.shown(field), f"is unknown; expected {expected}") for field in unknown]

    def error(self, field: str, words: str) -> MalformedDocument:
        """Returns the error for a field, for the caller to raise. `words` describe what is wrong and what is allowed."""
        return MalformedDocument(f"{self._named(field)} {words}", path=self.place(field))

    def place(self, field: str) -> str:
        """The field's full path, such as spec.containers[0].name."""
        return f"{self.path}.{field}" if self.path else field

    def _named(self, field: str) -> str:
        return f"{self.name} {self.place(field)}" if self.name else self.place(field)

    def _below(self, field: str, doc: Mapping[str, Any]) -> JsonObject:
        return JsonObject(doc=doc, name=self.name, path=self.place(field))

    def _quantity[T](self, field: str, parse: Callable[..., T]) -> T:
        value = self.doc.get(field)
        if isinstance(value, bool) or not isinstance(value, str | int | float):
            raise self.error(field, f"is of type {type(value).__name__}; expected a quantity such as 8Gi")
        try:
            return parse(str(value), field=self._named(field))
        except MalformedInput as exc:
            raise MalformedDocument(str(exc), path=self.place(field)) from exc

    def _read[T](self, read: Callable[[Mapping[str, Any], str], T], field: str) -> T:
        if not self.has(field):
            raise self.error(field, "is missing")
        try:
            return read(self.doc, field)
        except jsonshape.FieldError as exc:
            raise self.error(field, exc.words) from exc

    def _parsed[T](self, field: str, text: str, parse: Callable[[str], T]) -> T:
        try:
            return parse(text)
        except MalformedInput as exc:
            raise MalformedDocument(f"{self._named(field)}: {exc}", path=self.place(field)) from exc
