"""Parses and formats Kubernetes quantities, such as "8Gi", "50" and "1500m". Source: apimachinery, resource.Quantity."""

import math
import re
from decimal import ROUND_CEILING, Decimal

from vgpu_state.errors import MalformedInput
from vgpu_state.ids import shown
from vgpu_state.units import GIB, MIB

_FORM = re.compile(r"([+-]?(?:\d+\.?\d*|\.\d+))(?:([eE][+-]?\d{1,3})|([KMGTPE]i|[numkMGTPE]))?\Z", re.ASCII)
_MISSPELT_SIZE = re.compile(r" *(\d{1,9}(?:\.\d{1,9})?) *([MGT])i?B? *", re.ASCII | re.IGNORECASE)
_SUFFIX = {
    "n": Decimal("1e-9"),
    "u": Decimal("1e-6"),
    "m": Decimal("1e-3"),
    **{s: Decimal(1000) ** (i + 1) for i, s in enumerate(("k", "M", "G", "T", "P", "E"))},
    **{s: Decimal(1024) ** (i + 1) for i, s in enumerate(("Ki", "Mi", "Gi", "Ti", "Pi", "Ei"))},
}
_MAX = Decimal(2) ** 63 - 1


def parse_quantity(text: str, *, field: str) -> int:
    """The quantity rounded up to a whole number, as Kubernetes' own Value() does; between 0 and 2⁶³-1.

    Raises:
        MalformedInput: not a quantity, negative or too large; names `field`.
    """
    value = parse_exactly(text, field=field)
    if not 0 <= value <= _MAX:
        raise MalformedInput(f"{field} is {shown(text)}; expected 0 to 2^63-1")
    return int(value.to_integral_value(rounding=ROUND_CEILING))


def parse_exactly(text: str, *, field: str) -> Decimal:
    """The quantity as an exact number of any sign and size, so that "1Ki" equals "1024".

    Raises:
        MalformedInput: not a quantity; names `field`.
    """
    match = _FORM.match(text) if len(text) <= 64 else None
    if match is None:
        raise MalformedInput(f"{field} is {shown(text)}; {_advise(text, field)}")
    number, exponent, suffix = match.groups()
    return Decimal(number + (exponent or "")) * _SUFFIX.get(suffix or "", Decimal(1))


def format_size(amount_bytes: int) -> str:
    """Formats memory so that any manifest or flag accepts it, such as "4Gi" or "81079Mi". For messages that compare or advise.

    It rounds down to whole MiB, so a printed limit or free amount fits. Pass a request through `round_up_to_mib` first.
    """
    mib = amount_bytes // MIB
    return f"{mib // 1024}Gi" if mib and not mib % 1024 else f"{mib}Mi"


def round_up_to_mib(amount_bytes: int) -> int:
    """Returns the bytes that a share of this size consumes: the scheduler allocates whole MiB."""
    return -(-amount_bytes // MIB) * MIB


def shown_quantity(quantity: object) -> str:
    """Returns a stored quantity for a message. The API server stores 1.6Gi as "1717986918400m", which becomes "1639Mi"."""
    millibytes = re.fullmatch(r"([0-9]{10,22})m", str(quantity))
    return format_size(round_up_to_mib(-(-int(millibytes[1]) // 1000))) if millibytes else str(quantity)


def shown_bytes(amount: Decimal | int) -> str:
    """An amount of memory for a message: "8192Mi", or "8192 bytes" if it is not a whole number of Mi.

    Always the same unit, so that two amounts in a message can be compared.
    """
    if amount and not amount % _SUFFIX["Mi"]:
        return f"{int(amount / _SUFFIX['Mi'])}Mi"
    return f"{Decimal(amount).normalize():f} bytes"


def shown_gib(amount_bytes: int) -> str:
    """Formats memory for a table or a description, such as "79.6 GiB". It is rounded, so never compare or advise with it."""
    return f"{amount_bytes / GIB:.1f} GiB"


def _advise(text: str, field: str) -> str:
    """Returns what to write instead of an invalid quantity. A GPU's "GB" is binary, so 4GB becomes 4Gi."""
    if "cores" in field:
        return "expected a quantity such as 30"
    if size := _MISSPELT_SIZE.fullmatch(text):
        amount_bytes = math.ceil(Decimal(size[1]) * _SUFFIX[f"{size[2].upper()}i"])
        return f"did you mean {format_size(round_up_to_mib(amount_bytes))}?"
    return f"expected a quantity such as {'8Gi' if 'memory' in field else '8Gi or 30'}"
