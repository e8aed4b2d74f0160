"""Turns the body of an API server's response into a document or an error."""

import json
import re
from collections.abc import Mapping
from typing import Any

from vgpu_kube import protobuf
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiConflict, ApiExpired, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.http.retry_after import TOO_MANY_REQUESTS

_STATUS_MESSAGE = 3  # the field's number in meta/v1 Status
_MAX_DEPTH = 100
_STRING_OR_SCALAR = re.compile(r'"(?:[^"\\]++|\\.)*+"|[^\[\]{}"]++')
_STRING_OR_BRACKET = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[\[{\]}]')
_ERROR_BY_STATUS: Mapping[int, type[ApiRejected]] = {404: ApiNotFound, 409: ApiConflict, 410: ApiExpired}


def response_error(status: int, body: bytes, *, what: str) -> ApiUnavailable | ApiRejected:
    message = _message(body)
    if status >= 500 or status == TOO_MANY_REQUESTS:
        return ApiUnavailable(f"API server failed to serve {what}: {status} {message}")
    return _ERROR_BY_STATUS.get(status, ApiRejected)(what, status=status, reason=message)


def decode_document(body: bytes, *, what: str) -> Document:
    """Parses a JSON object. It tolerates invalid UTF-8, which a gateway's error page or a claim's content may have."""
    try:
        document = _parsed(body.decode(errors="replace"))
    except json.JSONDecodeError as exc:
        raise ApiUnavailable(f"the response to {what} is not valid JSON: it did not come from an API server") from exc
    except ValueError as exc:  # a number of thousands of digits, which an API server does not store
        raise ApiUnavailable(f"cannot parse the response to {what}: {exc}") from exc
    if not isinstance(document, dict):
        raise ApiUnavailable(f"the response to {what} is not a JSON object: it did not come from an API server")
    decoded: Document = document
    return decoded


def _message(body: bytes) -> str:
    """The message of a Status object, or the beginning of any other body."""
    text = body.decode(errors="replace")
    try:
        if body.startswith(protobuf.MAGIC):
            return protobuf.value(protobuf.unwrap(body), _STATUS_MESSAGE).decode(errors="replace")
        return str(json.loads(text)["message"])
    except ValueError, KeyError, TypeError, RecursionError:
        return text[:200].strip()


def _parsed(text: str) -> Any:
    """Parses JSON. Values that are nested too deeply for Python, which a claim may have, become null."""
    try:
        value = json.loads(text)
    except RecursionError:
        return json.loads(_without_deep_values(text))
    # The parser accepts more levels than recursive Python code can then process.
    return json.loads(_without_deep_values(text)) if _is_too_deep(text) else value


def _is_too_deep(text: str) -> bool:
    """Returns whether valid JSON is nested `_MAX_DEPTH` levels deep, by repeatedly removing its innermost brackets."""
    brackets = _STRING_OR_SCALAR.sub("", text).replace("{", "[").replace("}", "]")
    for _ in range(_MAX_DEPTH - 1):
        brackets = brackets.replace("[]", "")
    return bool(brackets)


def _without_deep_values(text: str) -> str:
    """The same JSON, with null for whatever is nested deeper than any field that Kubernetes has."""
    kept, level, begin = list[str](), 0, 0
    for token in _STRING_OR_BRACKET.finditer(text):
        if token[0] in "[{":
            level += 1
            if level == _MAX_DEPTH:
                kept += text[begin : token.start()], "null"
        elif token[0] in "]}":
            if level == _MAX_DEPTH:
                begin = token.end()
            level -= 1
    return "".join((*kept, text[begin:]))
