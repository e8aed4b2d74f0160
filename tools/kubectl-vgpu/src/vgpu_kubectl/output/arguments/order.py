"""Rewrites a command line in kubectl's free order to the order that argparse requires. Pure."""

import argparse
from collections.abc import Sequence

from vgpu_kubectl.output.arguments.references import NODE, POD, workload_kind


def normalize_arguments(words: Sequence[str], parser: argparse.ArgumentParser) -> list[str]:
    """Moves the command to the front, and joins `pod NAME` to `pod/NAME`.

    `parser` has its subparsers in the default `commands`.
    """
    result, operands = list(words), operand_positions(words, parser)
    if len(operands) == 3 and _is_kind(result[operands[1]], command=result[operands[0]]):
        result[operands[1]] += f"/{result.pop(operands[2])}"
    if operands:
        result.insert(0, result.pop(operands[0]))
    return result


def operand_positions(words: Sequence[str], parser: argparse.ArgumentParser) -> list[int]:
    """Returns the positions of the words that are neither flags nor their values."""
    actions = [action for command in parser.get_default("commands").values() for action in command._actions]  # noqa: SLF001
    with_value = {flag for action in actions if action.nargs != 0 for flag in action.option_strings}

    def takes_value(word: str) -> bool:
        return word in with_value or (len(word) > len("--") and any(flag.startswith(word) for flag in with_value))

    pairs = zip(["", *words], words, strict=False)
    return [at for at, (before, word) in enumerate(pairs) if not word.startswith("-") and not takes_value(before)]


def _is_kind(word: str, *, command: str) -> bool:
    return word.lower() in (*POD, *NODE) or (command in ("why", "describe") and bool(workload_kind(word)))
