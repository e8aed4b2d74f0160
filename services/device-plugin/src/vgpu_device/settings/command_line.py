"""Separates NVIDIA's flags on the command line from this process's own options."""

import textwrap
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from vgpu_device.settings.flags import FLAGS, Flag
from vgpu_state.errors import MalformedInput

_WIDTH = 100
_BY_NAME: Mapping[str, Flag] = {name: flag for flag in FLAGS for name in flag.names}


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandLine:
    """A command line, split. `given` has the values of NVIDIA's flags in their order, `others` all other words."""

    given: Mapping[Flag, tuple[str, ...]]
    others: tuple[str, ...]


def parse_command_line(argv: Sequence[str]) -> CommandLine:
    """Splits the words into NVIDIA's flags and the others, by the rules of Go: `-x` is `--x`, and a switch takes no second word.

    Raises:
        MalformedInput: a flag of NVIDIA's lacks its value.
    """
    given: dict[Flag, tuple[str, ...]] = {}
    others: list[str] = []
    words = iter(argv)
    for word in words:
        name, equals, value = word.removeprefix("-").removeprefix("-").partition("=")
        flag = _BY_NAME.get(name) if word.startswith("-") else None
        if flag is None:
            others.append(word)
            continue
        if not equals:
            value = "true" if flag.is_switch else _next(words, after=name)
        given[flag] = (*given.get(flag, ()), value)
    return CommandLine(given=given, others=tuple(others))


def describe_flags() -> str:
    """The part of `--help` about NVIDIA's flags."""
    lines = ["NVIDIA's flags. In square brackets: the environment variable, the key of the configuration file, the default."]
    for flag in FLAGS:
        if flag.instead:
            continue
        lines.append(f"  --{flag.names[0]}")
        shown = "; ".join(text for text in (flag.variables[0], flag.key, flag.default and f"default {flag.default}") if text)
        lines += textwrap.wrap(f"{flag.meaning} [{shown}]", _WIDTH, initial_indent=" " * 8, subsequent_indent=" " * 8)
    ignored = ", ".join(f"--{flag.names[0]}" for flag in FLAGS if flag.instead)
    return "\n".join((*lines, *textwrap.wrap(f"Accepted without effect: {ignored}.", _WIDTH)))


def _next(words: Iterator[str], *, after: str) -> str:
    word = next(words, None)
    if word is None:
        raise MalformedInput(f"--{after} has no value; use --{after}=VALUE")
    return word
