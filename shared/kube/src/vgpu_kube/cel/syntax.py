"""The syntax tree of a compiled selector, and what it requires of a device. Pure.

The CEL library exposes its tree only as a serialized message, without a descriptor. The one-file plugin has no protobuf runtime.

Source: cel-spec, proto/cel/expr/{checked,syntax}.proto.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Literal

from vgpu_state.varint import decode_varint

_INDEX = "_[_]"


@dataclass(frozen=True, slots=True)
class Expr:
    """A node. `value` is a constant, or the name of a variable or function. A method's receiver is its first child.

    `a.b` is represented as `a['b']`.
    """

    form: Literal["constant", "variable", "call", "list", "loop", "other"]
    value: object = None
    children: tuple[Expr, ...] = ()

    def walk(self) -> Iterator[Expr]:
        yield self
        for child in self.children:
            yield from child.walk()

    def calls(self, *functions: str) -> bool:
        return self.form == "call" and self.value in functions

    @property
    def path(self) -> tuple[str, ...]:
        """The path of a selection: ("device", "attributes", "d", "x") for `device.attributes['d'].x`. Otherwise empty."""
        if self.form == "variable":
            return (str(self.value),)
        if self.calls(_INDEX) and self.children[1].form == "constant" and (parent := self.children[0].path):
            return (*parent, str(self.children[1].value))
        return ()


def decode_tree(serialized: bytes) -> Expr:
    """The tree of a CheckedExpr in a google.protobuf.Any."""
    return _expr(_fields(_fields(serialized)[2][0])[4][0])


def paths_read(tree: Expr) -> Iterator[tuple[str, ...]]:
    """The parts of `device` on which the result can depend."""
    if tree.path[:1] == ("device",):
        yield tree.path[1:]
    else:
        for child in tree.children:
            yield from paths_read(child)


def conditions(tree: Expr) -> list[Expr]:
    """The operands of the outermost `&&`, which must all be true."""
    return [condition for child in tree.children for condition in conditions(child)] if tree.calls("_&&_") else [tree]


def required_values(tree: Expr) -> Iterator[tuple[str, str, tuple[object, ...]]]:
    """The domain and name of each attribute that must be one of some constants, with these constants."""
    for condition in conditions(tree):
        if condition.calls("_==_"):
            subject, *values = sorted(condition.children, key=lambda child: child.form == "constant")
        elif condition.calls("@in") and condition.children[1].form == "list":
            subject, values = condition.children[0], list(condition.children[1].children)
        else:
            continue
        match subject.path:
            case ("device", "attributes", domain, name) if values and all(value.form == "constant" for value in values):
                yield domain, name, tuple(value.value for value in values)


def _expr(data: bytes) -> Expr:
    number, body = next((number, values[0]) for number, values in _fields(data).items() if number != 2)  # 2 is the id
    fields = _fields(body)

    def children(*numbers: int) -> tuple[Expr, ...]:
        return tuple(_expr(encoded) for field in numbers for encoded in fields[field])

    if number == 3:
        return _constant(fields)
    if number == 4:
        return Expr("variable", fields[1][0].decode())
    if number == 5:
        selected = Expr("call", _INDEX, (*children(1), Expr("constant", fields[2][0].decode())))
        return Expr("call", "has", (selected,)) if fields[3] else selected
    if number == 6:
        return Expr("call", fields[2][0].decode(), children(1, 3))
    if number == 7:
        return Expr("list", None, children(1))
    if number == 8:
        return Expr("other", None, tuple(_expr(encoded) for entry in map(_fields, fields[2]) for encoded in entry[3] + entry[4]))
    parts = children(2, 4, 5, 6, 7)
    return Expr("other" if parts[0] == Expr("list") else "loop", None, parts)  # cel.bind iterates over an empty list


def _constant(fields: defaultdict[int, list[Any]]) -> Expr:
    if fields[2]:
        return Expr("constant", bool(fields[2][0]))
    if fields[3]:
        return Expr("constant", int.from_bytes(fields[3][0].to_bytes(8), signed=True))
    return Expr("constant", fields[6][0].decode(errors="replace")) if fields[6] else Expr("other")


def _fields(data: bytes) -> defaultdict[int, list[Any]]:
    """A message's values by field number: an int for a varint, otherwise bytes."""
    by_number: defaultdict[int, list[Any]] = defaultdict(list)
    offset = 0
    while offset < len(data):
        tag, offset = decode_varint(data, offset)
        number, wire_type = divmod(tag, 8)
        value, offset = (8, offset) if wire_type == 1 else decode_varint(data, offset)
        by_number[number].append(data[offset : offset + value] if wire_type else value)
        offset += value if wire_type else 0
    return by_number
