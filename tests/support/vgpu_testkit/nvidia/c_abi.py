"""Asks the C compiler for the constants, layouts and function signatures of a header or a source file."""

import re
import subprocess
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

_REAL_TYPE_CLASS = 8  # of __builtin_classify_type


@dataclass(frozen=True, slots=True, kw_only=True)
class Parameter:
    """What a caller and a callee must agree on. `target_bytes` is the size of what a pointer refers to, where that is known."""

    size_bytes: int
    is_float: bool = False
    target_bytes: int | None = None

    def fits(self, other: Parameter) -> bool:
        same_target = None in (self.target_bytes, other.target_bytes) or self.target_bytes == other.target_bytes
        return (self.size_bytes, self.is_float) == (other.size_bytes, other.is_float) and same_target


Signatures = dict[str, list[Parameter]]


def evaluate(source: Path, expressions: Iterable[str], *options: str) -> dict[str, int]:
    """The values of constant C expressions after `source`.

    Raises:
        AssertionError: one does not compile.
    """
    wanted = sorted(set(expressions))
    lines = "".join(f'__asm__("# value %c0" :: "n"((long long)({expression})));\n' for expression in wanted)
    assembly = _compile(source, f"void values_(void) {{\n{lines}}}", "-S", "-o", "-", *options)
    return dict(zip(wanted, map(int, re.findall(r"# value (-?\d+)", assembly)), strict=True))


def signatures(source: Path, names: Iterable[str], *options: str) -> Signatures:
    """The parameters of those functions in `names` that `source` declares or defines."""
    types = _parameter_types(source, set(names), options)
    used = {c_type for parameters in types.values() for c_type in parameters}
    pointers = {c_type for c_type in used if c_type.endswith("*") and not re.fullmatch(r"(const )?void \*", c_type)}
    size, kind, target = "sizeof({})", "__builtin_classify_type(*({} *)0)", "sizeof(*({})0)"
    values = evaluate(source, [*map(size.format, used), *map(kind.format, used), *map(target.format, pointers)], *options)

    def describe(c_type: str) -> Parameter:
        is_float = values[kind.format(c_type)] == _REAL_TYPE_CLASS
        return Parameter(
            size_bytes=values[size.format(c_type)], is_float=is_float, target_bytes=values.get(target.format(c_type))
        )

    return {name: list(map(describe, parameters)) for name, parameters in types.items()}


def mismatches(ours: Signatures, theirs: Signatures) -> dict[str, tuple[list[Parameter], list[Parameter] | None]]:
    """Our functions that they lack or declare differently, with both signatures."""

    def agree(signature: list[Parameter], other: list[Parameter] | None) -> bool:
        return other is not None and len(signature) == len(other) and all(map(Parameter.fits, signature, other, strict=True))

    return {name: (signature, theirs.get(name)) for name, signature in ours.items() if not agree(signature, theirs.get(name))}


def exports(library: Path) -> set[str]:
    lines = subprocess.check_output(["nm", "--dynamic", "--defined-only", library], text=True).splitlines()
    return {line.split()[-1] for line in lines}


def _parameter_types(source: Path, names: set[str], options: tuple[str, ...]) -> dict[str, list[str]]:
    with tempfile.NamedTemporaryFile("r") as listing:
        _compile(source, "", "-fsyntax-only", "-aux-info", listing.name, *options)
        declarations = re.findall(r":N([CF]) \*/ extern [^(]*?(\w+) \((.*?)\);", Path(listing.name).read_text())
    found = {}
    for kind, name, text in declarations:
        parameters = [] if text == "void" else text.split(", ")
        if name in names:  # only a definition (F) lists the names of its parameters
            found[name] = [re.sub(r" ?\w+$", "", parameter) if kind == "F" else parameter for parameter in parameters]
    return found


def _compile(source: Path, text: str, *options: str) -> str:
    command = ["gcc", "-w", "-D_GNU_SOURCE", "-include", str(source), *options, "-x", "c", "-"]
    done = subprocess.run(command, input=text, text=True, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout
