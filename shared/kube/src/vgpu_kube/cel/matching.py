"""Whether a device matches CEL selectors, as the scheduler evaluates them. Pure.

The CEL library is loaded on first use, and may be missing. The selectors that this project writes do not need it.
"""

import re
import sys
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache
from string.templatelib import Template
from typing import TYPE_CHECKING, Any

from vgpu_kube.cel import gpu_size
from vgpu_kube.cel.gpu_choice import GpuChoice, read_selector
from vgpu_kube.cel.syntax import Expr, paths_read
from vgpu_kube.quantity import parse_exactly
from vgpu_state import driver
from vgpu_state.objects.messages import Message
from vgpu_state.units import MIB

if TYPE_CHECKING:
    from vgpu_kube.cel.library import Program

_MAX_PROGRAMS = 256  # one may take 500 KiB
_MAX_RESULTS = 1 << 15
_OURS = f"device.attributes['{driver.NAME}']"
_PROFILE_SELECTOR = re.compile(rf"{re.escape(_OURS)}\.profile == '([a-z0-9.+-]+)'")
_UNDECLARED = re.compile(r"undeclared reference to '([\w.]+)'")
_WHOLE_QUANTITY = re.compile(r"[0-9]+([KMGT]i|[kMGT])?")
_NO_WHEEL_SINCE = (3, 15)  # as the marker in pyproject.toml


@dataclass(frozen=True, eq=False, slots=True)
class CelDevice:
    """The variable `device` of a selector."""

    fields: Mapping[str, Any]

    def attribute(self, name: str) -> object:
        """The value, or None. A name without a domain has that of the driver."""
        domain, _, short = name.rpartition("/")
        return self.fields.get("attributes", {}).get(domain or self.fields["driver"], {}).get(short)

    @property
    def held_back_mib(self) -> int:
        """The memory that a share device holds back for processes outside pods."""
        held_mib = self.attribute(f"{driver.NAME}/{driver.HELD_BACK_MIB}")
        return held_mib if isinstance(held_mib, int) else 0

    @property
    def full_bytes(self) -> int:
        """The memory of one of our devices, including what it holds back. A desktop does not change it."""
        return int(self.fields.get("capacity", {}).get(driver.NAME, {}).get("memory", 0)) + self.held_back_mib * MIB


@dataclass(frozen=True, slots=True)
class MissingKey:
    """The selector reads an attribute or capacity that the device lacks. For the scheduler, this is an error."""

    key: str


@dataclass(frozen=True, slots=True)
class Unknown:
    """The scheduler's result cannot be predicted."""

    reason: str


Result = bool | MissingKey | Unknown


def read_device(driver_name: str, document: Mapping[str, Any]) -> CelDevice:
    """A device of a ResourceSlice."""
    attributes = {name: _value(typed) for name, typed in (document.get("attributes") or {}).items()}
    capacity = {name: _amount(entry["value"]) for name, entry in (document.get("capacity") or {}).items()}
    return CelDevice(
        {
            "driver": driver_name,
            "allowMultipleAllocations": bool(document.get("allowMultipleAllocations")),
            "attributes": _by_domain(driver_name, attributes),
            "capacity": _by_domain(driver_name, capacity),
        }
    )


def class_selector(device_type: str) -> str:
    """The selector of our DeviceClass for this type."""
    return f"device.driver == '{driver.NAME}' && {_OURS}.type == '{device_type}'"


def minor_selector(operator: str, minor: int) -> str:
    """The selector that pins (`==`) or excludes (`!=`) a GPU of a node."""
    return f"{_OURS}.minor {operator} {minor}"


def evaluate(selectors: Iterable[str], device: CelDevice) -> Result:
    """Evaluates the selectors in order, and returns the first result that is not true, as the scheduler does."""
    return next((result for selector in selectors if (result := _with_empty_domains(selector, device)) is not True), True)


def matches(selectors: Iterable[str], device: CelDevice) -> bool | None:
    """Whether a device, which may be only partly known, matches. None if that is unknown; but `false && unknown` is false."""
    results = [_evaluate(selector, device) for selector in selectors]
    if False in results:
        return False
    return True if all(result is True for result in results) else None


def tree_of(selector: str) -> Expr:
    """The syntax tree. It is empty for our classes' device types, and for selectors that cannot be evaluated."""
    own = _own_selector(selector)
    program = None if own and own[0] not in ("minor", "profile") else _compile(selector)
    return Expr("other") if program is None or isinstance(program, Unknown) else program.tree


def _value(typed: Mapping[str, Any]) -> object:
    if "versions" in typed:
        return [version.encode() for version in typed["versions"]]
    value = typed["version"].encode() if "version" in typed else next(iter(typed.values()), None)
    return sys.intern(value) if isinstance(value, str) else value


@lru_cache(maxsize=1024)
def _amount(text: str) -> float:
    return float(parse_exactly(str(text), field="capacity"))


def _by_domain(driver_name: str, values: Mapping[str, object]) -> dict[str, dict[str, object]]:
    by_domain: defaultdict[str, dict[str, object]] = defaultdict(dict)
    for name, value in values.items():
        domain, _, short = name.rpartition("/")
        by_domain[sys.intern(domain or driver_name)][sys.intern(short)] = value
    return dict(by_domain)


def _own_selector(selector: str) -> tuple[str, str, object] | None:
    """The attribute, operator and value, if this is a selector that we write."""
    if own := _fixed_selectors().get(selector):
        return own
    return ("profile", "==", profile[1]) if (profile := _PROFILE_SELECTOR.fullmatch(selector)) else None


@cache
def _fixed_selectors() -> dict[str, tuple[str, str, object]]:
    return {
        **{class_selector(device_type): ("type", "==", device_type) for device_type in ("vgpu", "gpu", "mig", *driver.NOT_GPUS)},
        **{f"{sign}has({_OURS}.{driver.MEMORY_ONLY})": (driver.MEMORY_ONLY, "has", not sign) for sign in ("", "!")},
        **{minor_selector(operator, minor): ("minor", operator, minor) for operator in ("==", "!=") for minor in range(256)},
    }


def _with_empty_domains(selector: str, device: CelDevice) -> Result:
    """Evaluates a selector with an unknown domain as an empty map, as Kubernetes does, although `in` does not find it."""
    result, fields = _evaluate(selector, device), device.fields
    if not isinstance(result, MissingKey):
        return result
    lacking = [part for part, domain in _domains(selector) if domain == result.key and domain not in fields[part]]
    added = {part: {**fields[part], result.key: {}} for part in lacking}
    return _with_empty_domains(selector, CelDevice({**fields, **added})) if added else result


def _evaluate(selector: str, device: CelDevice) -> Result:
    if (own := _own_selector(selector)) is None:
        if gpu_size.is_own(selector):
            return _has_size(selector, device)
        choice = read_selector(selector)
        return _is_chosen(choice, device) if choice else _run(selector, device)
    name, operator, wanted = own
    if name == "type" and device.fields["driver"] != driver.NAME:
        return False
    value = device.attribute(f"{driver.NAME}/{name}")
    if operator == "has":
        return (value is not None) == wanted
    return MissingKey(name) if value is None else (value == wanted) == (operator == "==")


def _has_size(selector: str, device: CelDevice) -> Result:
    if (published_bytes := device.fields["capacity"].get(driver.NAME, {}).get("memory")) is None:
        return MissingKey("memory")
    return gpu_size.selects(selector, published_bytes=int(published_bytes), held_back_mib=device.held_back_mib)


def _is_chosen(choice: GpuChoice, device: CelDevice) -> Result:
    uuid, model = (device.attribute(f"{driver.NAME}/{name}") for name in ("uuid", "productName"))
    if uuid in choice.uuids or choice.matches_model(str(model or "")):
        return True
    if choice.uuids and uuid is None:
        return MissingKey("uuid")
    return MissingKey("productName") if choice.models and model is None else False


@lru_cache(maxsize=_MAX_RESULTS)  # a result takes 20 µs, and some claims are created repeatedly
def _run(selector: str, device: CelDevice) -> Result:
    program = _compile(selector)
    if isinstance(program, Unknown):
        return program
    try:
        return program.run(device.fields)
    except RuntimeError as error:
        return Unknown(f"CEL reports: {error}")
    except KeyError as error:
        return MissingKey(error.args[0])


@lru_cache(maxsize=_MAX_PROGRAMS)
def _domains(selector: str) -> set[tuple[str, str]]:
    return {(path[0], path[1]) for path in paths_read(tree_of(selector)) if path[1:] and path[0] in ("attributes", "capacity")}


@lru_cache(maxsize=_MAX_PROGRAMS)
def _compile(selector: str) -> Program | Unknown:
    try:
        from vgpu_kube.cel.library import Program
    except ImportError:
        return Unknown(Message("the CEL library is not installed", _advise_library() + t" (see docs/use/why.md#selectors)"))
    try:
        program = Program(selector)
        nodes = list(program.tree.walk())
    except RuntimeError as error:
        summary = str(error).splitlines()[0]
        undeclared = _UNDECLARED.search(summary)
        return Unknown(Message(t"its use of `{undeclared[1]}` is not supported") if undeclared else f"CEL reports: {summary}")
    return _rule_out(nodes) or program


def _rule_out(nodes: Sequence[Expr]) -> Unknown | None:
    """Returns why a selector with these syntax nodes is not evaluated, although it compiles."""
    # Such a selector could take seconds, during which the webhook could serve no other request.
    loops = sum(node.form == "loop" for node in nodes)
    if loops > 1 or (loops and any(node.calls("matches", "split") for node in nodes)):
        return Unknown(Message(t"it has several loops, or a loop and `matches` or `split`"))
    # For Kubernetes, 1536Mi is an integer and 1.5Gi is not. Our quantities do not keep their spelling.
    spellings = (str(node.children[0].value) for node in nodes if node.calls("quantity"))
    if any(node.calls("asInteger", "isInteger") for node in nodes) and not all(map(_WHOLE_QUANTITY.fullmatch, spellings)):
        return Unknown(Message(t"`asInteger` and `isInteger` are supported only beside whole quantities, such as 8Gi"))
    return None


def _advise_library() -> Template:
    if sys.version_info < _NO_WHEEL_SINCE:
        return t"run `python3 -m pip install cel-expr-python`"
    return t"install the plugin with pip on a Python before {_NO_WHEEL_SINCE[0]}.{_NO_WHEEL_SINCE[1]}"
