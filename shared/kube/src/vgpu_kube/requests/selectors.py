"""Finds the conditions in a request's selectors that no device satisfies. Pure.

It inspects the syntax tree for the usual comparisons of one attribute or of the memory, and ignores all others. So it may
overlook a reason, but does not invent one.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from difflib import get_close_matches
from string.templatelib import Template

from vgpu_kube.cel import matching, syntax
from vgpu_kube.quantity import format_size, parse_quantity, round_up_to_mib
from vgpu_state import driver
from vgpu_state.errors import MalformedInput
from vgpu_state.objects.messages import Message

Attributes = Mapping[str, Collection[str]]
"""Which values the attributes of our devices have, by their names."""

NO_MATCH = "no GPU of this cluster matches its selectors and those of its device class"
_MAX_VALUES = 5


def explain_selector(expression: str, attributes: Attributes, *, largest_bytes: int) -> Iterator[str]:
    """Yields a message for each comparison that is false for every device."""
    tree = matching.tree_of(expression)
    for domain, name, constants in syntax.required_values(tree):
        values, wanted = attributes.get(name if domain == driver.NAME else f"{domain}/{name}"), list(map(shown_value, constants))
        if values is not None and not any(value in values for value in wanted):
            yield _explain_value(t"its selector requires `{name}` to be " + _as_code(wanted, " or "), wanted[0], values)
        elif values is None and domain == driver.NAME:
            meant = get_close_matches(name, attributes, n=1, cutoff=0.5)
            yield Message(t"its selector names the attribute `{name}`, which no GPU has", *_did_you_mean(meant))
        elif values is None:
            yield Message(t"its selector uses attributes of `{domain}`", t"this driver's attributes are in `{driver.NAME}`")
    for wanted_bytes in map(_minimum_bytes, syntax.conditions(tree)):
        if wanted_bytes > largest_bytes:
            wanted_size = format_size(round_up_to_mib(wanted_bytes))
            yield f"its selector requires a GPU with {wanted_size}, but the largest has {format_size(largest_bytes)}"


def shown_value(value: object) -> str:
    """An attribute's value as an expression writes it."""
    if isinstance(value, bytes):
        return value.decode()
    return str(value).lower() if isinstance(value, bool) else str(value)


def _explain_value(required: Template, wanted: str, values: Collection[str]) -> Message:
    """Adds the values that the devices have. A large cluster has too many UUIDs to list."""
    if len(values) <= _MAX_VALUES:
        return Message(required, t"the GPUs have " + _as_code(sorted(values), ", "))
    return Message(required + t", which no GPU has", *_did_you_mean(value for value in values if value.lower() == wanted.lower()))


def _did_you_mean(meant: Iterable[str]) -> list[Template]:
    return [t"did you mean `{suggestion}`?" for suggestion in meant]


def _as_code(values: Iterable[str], separator: str) -> Template:
    return Template(*[part for value in values for part in (separator, *t"`{value}`")][1:])


def _minimum_bytes(condition: syntax.Expr) -> int:
    """The Q of `memory.compareTo(quantity(Q)) >= 0` or `memory.isGreaterThan(quantity(Q))`. 0 for any other condition."""
    match condition:
        case syntax.Expr("call", "_>=_" | "_>_", (syntax.Expr("call", "compareTo", operands), syntax.Expr("constant", 0))):
            subject, limit = operands
        case syntax.Expr("call", "isGreaterThan", operands):
            subject, limit = operands
        case _:
            return 0
    if subject.path != ("device", "capacity", driver.NAME, "memory") or not limit.calls("quantity"):
        return 0
    try:
        return parse_quantity(str(limit.children[0].value), field="")
    except MalformedInput:
        return 0
