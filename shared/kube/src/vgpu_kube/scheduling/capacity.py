"""How much of a device's capacity a request consumes under the device's request policy. Pure.

Source: k8s.io/dynamic-resource-allocation, structured/internal/incubating/consumable_capacity.go.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from functools import lru_cache

from vgpu_kube.documents import Document
from vgpu_kube.quantity import parse_exactly

Amounts = Mapping[str, Decimal]
ZERO = Decimal(0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Capacity:
    """One capacity of a device. A `step` of 0 allows any amount."""

    total: Decimal
    default: Decimal
    minimum: Decimal
    maximum: Decimal
    step: Decimal
    valid_values: tuple[Decimal, ...]

    def round_up(self, requested: Decimal | None) -> Decimal:
        if requested is None:
            return self.default
        if self.valid_values:
            return next((value for value in self.valid_values if requested <= value), requested)
        above = max(requested - self.minimum, ZERO)
        return self.minimum + (math.ceil(above / self.step) * self.step if self.step else above)


def read_capacity(document: Document) -> Capacity:
    policy = document.get("requestPolicy") or {}
    total, valid_range = document["value"], policy.get("validRange") or {}
    values = tuple(map(amount, policy.get("validValues") or ()))
    return Capacity(
        total=amount(total),
        default=amount(policy.get("default", total)),
        minimum=amount(valid_range.get("min", 0)),
        maximum=min(amount(total), max(values, default=amount(valid_range.get("max", total)))),
        step=amount(valid_range.get("step", 0)),
        valid_values=values,
    )


def consumption(requested: Amounts, capacities: Mapping[str, Capacity]) -> Amounts | None:
    """What the request consumes of each capacity. None if the device cannot serve it even when idle."""
    consumed = {name: capacity.round_up(requested.get(name)) for name, capacity in capacities.items()}
    is_valid = requested.keys() <= capacities.keys() and all(
        consumed[name] <= capacity.maximum for name, capacity in capacities.items()
    )
    return consumed if is_valid else None


def read_amounts(quantities: Document | None) -> dict[str, Decimal]:
    return {name: amount(value) for name, value in (quantities or {}).items()}


@lru_cache(maxsize=4096)
def amount(quantity: str | int) -> Decimal:
    return parse_exactly(str(quantity), field="quantity")
