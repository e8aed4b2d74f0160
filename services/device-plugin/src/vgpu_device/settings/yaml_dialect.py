"""YAML as NVIDIA's plugin reads it, where that differs from PyYAML: anchors, merge keys and numbers.

Source: sigs.k8s.io/yaml 1.6, which converts to JSON what go.yaml.in/yaml/v2 (decode.go, resolve.go) has read.
"""

import base64
import re
from collections.abc import Iterator
from typing import Any

import yaml

from vgpu_state.errors import MalformedInput

NULL = "tag:yaml.org,2002:null"
_MERGE = "tag:yaml.org,2002:merge"
_BINARY = "tag:yaml.org,2002:binary"
_STRING = "tag:yaml.org,2002:str"
_PLAIN_TAGS = {"<<": _MERGE, **dict.fromkeys(("", "~", "null", "Null", "NULL"), NULL)}
_MAX_DEPTH = 10_000  # Go's limit
_OCTAL_FORM = re.compile(r"[-+]?0[0-7]+")
_PREFIXED_FORM = re.compile(r"[-+]?0(?:x[0-9a-f]+|o[0-7]+|b[01]+)", re.IGNORECASE)
_DECIMAL_FORM = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")

Entry = tuple[yaml.Node, yaml.Node]


def compose(raw: bytes) -> yaml.Node:
    """Parses the first document. PyYAML's composer rejects a redefined anchor, and overflows the stack on deep nesting.

    Raises:
        yaml.YAMLError, MalformedInput: the document is invalid.
    """
    anchors: dict[str, yaml.Node] = {}
    documents = yaml.SequenceNode("", [])
    parents: list[yaml.Node] = [documents]
    for event in yaml.parse(raw, Loader=yaml.CSafeLoader):
        if isinstance(event, yaml.DocumentEndEvent):
            break
        if isinstance(event, yaml.CollectionEndEvent):
            _close(parents.pop())
        elif isinstance(event, yaml.AliasEvent):
            parents[-1].value.append(_aliased(event, anchors, parents))
        elif isinstance(event, yaml.NodeEvent):
            anchors[event.anchor or ""] = node = _node(event, depth=len(parents))
            parents[-1].value.append(node)
            if isinstance(node, yaml.CollectionNode):
                parents.append(node)
    return documents.value[0] if documents.value else yaml.ScalarNode(NULL, "")


def entries(mapping: yaml.Node) -> list[Entry]:
    """The keys and values, with merge keys resolved. Only a key that the mapping itself repeats appears twice.

    Unlike in the YAML specification, a merge overrides the keys that precede it.
    """
    own = {id(entry) for entry in mapping.value}
    first: dict[str, int] = {}
    effective = []
    for entry in _by_precedence(mapping):
        if not isinstance(entry[0], yaml.ScalarNode):
            raise MalformedInput(f"line {entry[0].start_mark.line + 1}: a key is not a string")
        winner = first.setdefault(entry[0].value, id(entry))
        if winner == id(entry) or {winner, id(entry)} <= own:
            effective.append(entry)
    return effective[::-1]


def integer(node: yaml.Node) -> int | None:
    """The value of a scalar such as 8, +8, 010, 0x8, 1_0, 8.0 or 1e3. None if it is not a 64-bit integer."""
    text = "" if node.value.startswith("_") else node.value.replace("_", "")
    if _OCTAL_FORM.fullmatch(text) and node.tag != _STRING:
        number = int(text, 8)
    elif _PREFIXED_FORM.fullmatch(text):
        number = int(text, 0)
    elif _DECIMAL_FORM.fullmatch(text) and float(text).is_integer():
        number = int(float(text))
    else:
        return None
    return number if abs(number) <= 1 << 64 else None


def _node(event: Any, *, depth: int) -> yaml.Node:  # Any: the marks of the C parser have their own class
    if depth > _MAX_DEPTH:
        raise _invalid(event, f"more than {_MAX_DEPTH} levels of nesting")
    if not isinstance(event, yaml.ScalarEvent):
        kind = yaml.MappingNode if isinstance(event, yaml.MappingStartEvent) else yaml.SequenceNode
        return kind("", [], event.start_mark)
    text = event.value
    if event.tag == _BINARY:
        try:
            text = base64.b64decode(text).decode(errors="replace")
        except ValueError as exc:
            raise _invalid(event, "the !!binary value is not base64") from exc
    mark: Any = event.start_mark
    return yaml.ScalarNode(event.tag or (_STRING if event.style else _PLAIN_TAGS.get(text, "")), text, mark)


def _close(node: yaml.Node) -> None:
    if isinstance(node, yaml.MappingNode):
        node.value = list(zip(node.value[::2], node.value[1::2], strict=True))


def _aliased(event: yaml.AliasEvent, anchors: dict[str, yaml.Node], parents: list[yaml.Node]) -> yaml.Node:
    node = anchors.get(event.anchor or "")
    if node is None:
        raise _invalid(event, "found undefined alias")
    if node in parents:
        raise _invalid(event, f"the anchor {event.anchor} contains itself")
    return node


def _by_precedence(mapping: yaml.Node) -> Iterator[Entry]:
    """Yields the entries in descending precedence. Each mapping is visited once, however often it is merged."""
    pending: list[Entry | yaml.Node] = [mapping]
    visited = set()
    while pending:
        match pending.pop():
            case (key, value) if key.tag == _MERGE:
                pending += reversed(value.value) if isinstance(value, yaml.SequenceNode) else [value]
            case tuple() as entry:
                yield entry
            case yaml.MappingNode() as merged:
                pending += [] if merged in visited else merged.value
                visited.add(merged)
            case other:
                raise _invalid(other, "`<<` takes a mapping or a list of mappings")


def _invalid(at: Any, problem: str) -> MalformedInput:  # Any: an event or a node
    return MalformedInput(f"line {at.start_mark.line + 1}: invalid YAML: {problem}")
