"""Asserts the facts of a message without its wording, which exactly one other test pins."""

import re
from typing import Self

from vgpu_kube.requests.denials import Denial


class Mentions(Denial):
    """Equal to any string that contains the facts in this order, as whole words: `assert text == Mentions("gpu-2", "MIG")`.

    It is a `str` so that it fits into tables and values of expected results. Python prefers the `__eq__` of a subclass, so it
    also derives from the product's own subclass of `str`.
    """

    __slots__ = ("_pattern",)
    _pattern: str

    def __new__(cls, *facts: str) -> Self:
        expected = super().__new__(cls, " … ".join(facts))
        expected._pattern = ".*".join(rf"(?<!\w){re.escape(fact)}(?!\w)" for fact in facts)
        return expected

    def __eq__(self, other: object) -> bool:
        return isinstance(other, str) and re.search(self._pattern, other, re.DOTALL) is not None

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__
