"""Google's CEL library, with the Kubernetes functions that GPU selectors use. Importing this module loads native code.

The library has no opaque values, so a quantity is a float and a version is bytes. Attributes have neither type.

Source: k8s.io/dynamic-resource-allocation/cel/compile.go and k8s.io/apiserver/pkg/cel/library.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import cache

from cel_expr_python import cel
from cel_expr_python.ext import ext_bindings, ext_optional, ext_strings

from vgpu_kube.cel.syntax import decode_tree
from vgpu_kube.quantity import parse_exactly

_VERSION, _QUANTITY = cel.Type.BYTES, cel.Type.DOUBLE
_SCALARS = (cel.Type.BOOL, cel.Type.INT, cel.Type.STRING, _VERSION)  # the types of attributes
_MAX_INCLUDED = 48  # ResourceSliceMaxAttributeValuesPerDevice
_MAX_INTEGER = 2**46  # Kubernetes converts a larger quantity only in some spellings, and a float has none.
_NO_KEY = "NOT_FOUND: Key not found in map : "


class Program:
    """A compiled selector. Raises RuntimeError for one that is invalid or uses an undeclared function."""

    def __init__(self, selector: str) -> None:
        self._expression = _environment().compile(selector)
        self.tree = decode_tree(self._expression.serialize())

    def run(self, device: Mapping[str, object]) -> bool:
        """Whether the device matches.

        Raises:
            KeyError: the selector reads a key that the device lacks.
            RuntimeError: any other error, or a result that is not a boolean.
        """
        result = self._expression.eval(data={"device": device})
        if result.type() == cel.Type.BOOL:
            return bool(result.value())
        error = str(result.value()) if result.type() == cel.Type.ERROR else "the result is not a boolean"
        if error.startswith(_NO_KEY):
            raise KeyError(error.removeprefix(_NO_KEY).strip('"'))
        raise RuntimeError(error)


@cache
def _environment() -> cel.Env:
    return cel.NewEnv(
        variables={"device": cel.Type.DYN},
        extensions=[ext_bindings.ExtBindings(), ext_optional.ExtOptional(), ext_strings.ExtStrings()],
        functions=[
            _function("quantity", _overload(_quantity, cel.Type.STRING, is_member=False)),
            _function("asApproximateFloat", _overload(float, _QUANTITY)),
            _function("asInteger", _overload(_integer, _QUANTITY)),
            _function("isInteger", _overload(lambda quantity: _integer(quantity) == quantity, _QUANTITY)),
            _function(
                "semver",
                _overload(_semver, cel.Type.STRING, is_member=False),
                _overload(
                    lambda text, normalizes: _semver(_normalized(text) if normalizes else text),
                    cel.Type.STRING,
                    cel.Type.BOOL,
                    is_member=False,
                ),
            ),
            _function(
                "includes",
                *(_overload(lambda value, wanted: value == wanted, scalar, scalar) for scalar in _SCALARS),
                *(_overload(_includes, cel.Type.LIST, scalar) for scalar in _SCALARS),
            ),
            _comparison("compareTo", lambda left, right: (left > right) - (left < right)),
            _comparison("isGreaterThan", lambda left, right: left > right),
            _comparison("isLessThan", lambda left, right: left < right),
            _function("major", _overload(lambda version: _numbers(version)[0], _VERSION)),
            _function("minor", _overload(lambda version: _numbers(version)[1], _VERSION)),
            _function("patch", _overload(lambda version: _numbers(version)[2], _VERSION)),
        ],
    )


def _comparison(name: str, compare: Callable[..., object]) -> cel.FunctionDecl:
    """A method that two quantities have, and two versions."""
    return _function(
        name,
        _overload(compare, _QUANTITY, _QUANTITY),
        _overload(lambda left, right: compare(_numbers(left), _numbers(right)), _VERSION, _VERSION),
    )


def _function(name: str, *overloads: Callable[[str], cel.Overload]) -> cel.FunctionDecl:
    return cel.FunctionDecl(name, [make(f"{name}_{index}") for index, make in enumerate(overloads)])


def _overload(impl: Callable[..., object], *parameters: cel.Type, is_member: bool = True) -> Callable[[str], cel.Overload]:
    return lambda name: cel.Overload(
        id=name, return_type=cel.Type.DYN, parameters=list(parameters), is_member=is_member, impl=impl
    )


def _quantity(text: str) -> float:
    return float(parse_exactly(text, field="quantity"))


def _integer(quantity: float) -> int:
    if not quantity.is_integer() or abs(quantity) >= _MAX_INTEGER:
        raise ValueError(f"{quantity:g} may not be an integer for Kubernetes")
    return int(quantity)


def _includes(values: Sequence[object], wanted: object) -> bool:
    if len(values) > _MAX_INCLUDED:
        raise ValueError(f"includes accepts at most {_MAX_INCLUDED} values")
    # In Python, but not in CEL, true equals 1.
    return any(value == wanted and isinstance(value, bool) == isinstance(wanted, bool) for value in values)


def _normalized(version: str) -> str:
    """Returns the version with three parts, and without a `v` or leading zeros: v08.1 becomes 8.1.0."""
    parts = [part[:-1].lstrip("0") + part[-1:] for part in version.removeprefix("v").split(".")]
    return ".".join(parts + ["0"] * (3 - len(parts)))


def _semver(text: str) -> bytes:
    if ".".join(map(str, _numbers(text.encode()))) != text:
        raise ValueError(f"{text} is not a valid semantic version")
    return text.encode()


def _numbers(version: bytes) -> tuple[int, ...]:
    """The parts of a version such as 550.90.7. Pre-releases are not supported: no GPU has such a version."""
    parts = version.split(b".")
    if len(parts) != 3 or not all(part.isdigit() for part in parts):
        raise ValueError(f"{version.decode()} is not of the form MAJOR.MINOR.PATCH")
    return tuple(map(int, parts))
