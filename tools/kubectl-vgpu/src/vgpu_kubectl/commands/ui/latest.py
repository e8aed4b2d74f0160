"""Caches the page's document for all open browser tabs. It is read only on request, and at a limited rate."""

import hashlib
import json
import time
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, replace
from threading import Lock

from vgpu_kube.documents import Document
from vgpu_kubectl.markup import Code, pieces_of
from vgpu_kubectl.transport.errors import ApiFailed, Unreachable

_MIN_PAUSE_S = 3.0
_RETRY_S = 1.0  # shorter than the page's own pause, so that each of its requests retries
_PAUSE_FACTOR = 4  # Reading a cluster that is always slow takes at most a fifth of the time.
_as_json = json.JSONEncoder(separators=(",", ":")).encode


@dataclass(frozen=True, slots=True, kw_only=True)
class EncodedDocument:
    """The document as JSON. `version` changes only when the document does. `age_s` is None until a read has succeeded."""

    body: bytes
    version: str
    age_s: int | None = None


class DocumentCache:
    """A thread-safe cache of the document. `read` builds it, and receives the nodes that users have on screen."""

    def __init__(self, read: Callable[[Collection[str]], Document], *, clock: Callable[[], float] = time.monotonic) -> None:
        self._read = read
        self._clock = clock
        self._lock = Lock()
        self._near: set[str] = set()
        self._document: Document = {"nodes": [], "waiting": [], "notes": [], "empty": ""}
        self._encoder = _Encoder()
        self._state = self._encoder.encode(self._document)
        self._read_again_at = 0.0
        self._read_at: float | None = None
        self._took_s = 0.0

    def get(self, near: Iterable[str] = ()) -> EncodedDocument:
        """Returns the state, at most a few seconds old. After a failed read, it is the last state with the error as `problem`."""
        with self._lock:
            self._near.update(near)
            if self._clock() >= self._read_again_at:
                self._refresh()
            return replace(self._state, age_s=None if self._read_at is None else int(self._clock() - self._read_at))

    def _refresh(self) -> None:
        began, near, self._near = self._clock(), self._near, set()
        try:
            self._document = self._read(near)
        except ApiFailed as failure:
            self._fail({"problem": str(failure), "is_unreachable": isinstance(failure, Unreachable)})
        except Exception as error:  # noqa: BLE001 - a document of another version may have any form, and the page must stay
            self._fail({"problem": f"unexpected data in the response ({type(error).__name__}: {error})"})
        else:
            self._state = self._encoder.encode(self._document)
            self._read_at = self._clock()
            # One slow read, such as the first list or one that hung for a while, says nothing about the next.
            earlier_s, self._took_s = self._took_s, self._read_at - began
            self._read_again_at = self._read_at + max(_MIN_PAUSE_S, _PAUSE_FACTOR * min(earlier_s, self._took_s))

    def _fail(self, problem: Document) -> None:
        self._state = self._encoder.encode({**self._document, **problem})
        self._read_again_at, self._took_s = self._clock() + _RETRY_S, 0.0


class _Encoder:
    """Encodes documents. It keeps the text of each node's GPUs, which is most of it, for as long as their list is the same."""

    def __init__(self) -> None:
        self._gpus: dict[int, tuple[object, str]] = {}  # by the list's id, which stays unique while the entry has the list

    def encode(self, document: Document) -> EncodedDocument:
        before, self._gpus, nodes = self._gpus, {}, []
        for node in document.get("nodes", ()):
            gpus = node["gpus"]
            _, text = self._gpus[id(gpus)] = before.get(id(gpus)) or (gpus, _as_json(gpus))
            nodes.append(_with_encoded(node, "gpus", text))
        body = _with_encoded(_with_code_apart(document), "nodes", f"[{','.join(nodes)}]").encode()
        return EncodedDocument(body=body, version=f'"{hashlib.sha256(body).hexdigest()[:16]}"')


def _with_code_apart(document: Document) -> Document:
    """Returns the document with its messages in the form of the page's `writeMessage`."""
    changed: dict[str, object] = {name: _as_message(document[name]) for name in ("empty", "problem") if name in document}
    if notes := document.get("notes"):
        changed["notes"] = list(map(_as_message, notes))
    if waiting := document.get("waiting"):
        changed["waiting"] = [{**pod, "reasons": list(map(_as_message, pod["reasons"]))} for pod in waiting]
    return {**document, **changed}


def _as_message(text: str) -> str | list[str]:
    """Returns a text without code as it is. Otherwise, text and code alternate in the list."""
    parts = [""]
    for piece in pieces_of(text):
        if isinstance(piece, Code):
            parts += (piece.text, "")
        else:
            parts[-1] += str(piece)
    return parts if parts[1:] else text


def _with_encoded(document: Document, name: str, text: str) -> str:
    """Encodes an object whose member `name` is encoded already."""
    if name not in document:
        return _as_json(document)
    others = _as_json({key: value for key, value in document.items() if key != name})[1:-1]
    return f'{{"{name}":{text}{others and ","}{others}}}'
