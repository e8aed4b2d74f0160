"""Validates the size of a GPU share and of its maximum. A small amount usually lacks a unit, so the error suggests one. Pure.

A CUDA context alone takes some 300 to 500 MiB of a large GPU, and less of a small one. A share without room for it runs nothing.

Source: Project-HAMi/HAMi issue 1370, where a program needs a limit of 346 MiB to start.
"""

from decimal import Decimal

from vgpu_kube.quantity import shown_bytes
from vgpu_state.errors import MalformedInput
from vgpu_state.units import GIB, MIB

MIN_MEMORY_BYTES = 256 * MIB
_MAX_SUGGESTED_BYTES = 1 << 40  # more than any GPU has
_UNITS = (("Mi", MIB), ("Gi", GIB))


def check_memory(asked: Decimal, *, who: str, field: str = "memory") -> None:
    """Checks that this many bytes are at least the minimum for a share.

    Raises:
        MalformedInput: it is too little. The message begins with `who`, and calls the amount `field`.
    """
    if asked < MIN_MEMORY_BYTES:
        raise MalformedInput(
            f"{who}: {field} is {shown_bytes(asked)}, but the minimum for a GPU share is "
            f"{shown_bytes(MIN_MEMORY_BYTES)}{_did_you_mean(_with_unit(asked))}"
        )


def check_maximum(maximum: Decimal, *, share: Decimal, who: str, field: str) -> None:
    """Checks that a borrower's maximum is at least its share. Both are in bytes.

    Raises:
        MalformedInput: it is less. The message begins with `who`, and calls the maximum `field`.
    """
    if maximum < share:
        meant = _with_unit(maximum) if maximum < MIN_MEMORY_BYTES else ""
        remedy = _did_you_mean(meant) or "; the maximum includes the share, so raise it or remove it"
        raise MalformedInput(
            f"{who}: {field} is {shown_bytes(maximum)}, which is below the share of {shown_bytes(share)}{remedy}"
        )


def check_cores(asked: Decimal, *, who: str) -> None:
    """Checks that this percentage of a GPU's compute is at least the minimum for a share.

    Raises:
        MalformedInput: it is less than 1 percent. The message begins with `who`.
    """
    if asked < 1:  # the enforcement library takes 0 as "no limit"
        percent = round(asked * 100)
        raise MalformedInput(
            f"{who}: cores is {asked.normalize():f}, but the minimum for a GPU share is 1 "
            f"percent{_did_you_mean(str(percent) if percent > 0 else '')}"
        )


def _with_unit(number: Decimal) -> str:
    """The number with the unit that was probably forgotten. "" if no unit gives a plausible size."""
    if number < 1:
        return ""
    if number % 1:
        number *= 1000  # "8192m" is 8.192: the suffix m means thousandths
    for unit, unit_bytes in _UNITS:
        if not number % 1 and MIN_MEMORY_BYTES <= number * unit_bytes <= _MAX_SUGGESTED_BYTES:
            return f"{int(number)}{unit}"
    return ""


def _did_you_mean(what: str) -> str:
    return f"; did you mean {what}?" if what else ""
