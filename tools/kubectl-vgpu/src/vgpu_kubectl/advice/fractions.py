"""Reads the fraction of its memory to which an engine is set. In a share, that is a fraction of the share. Pure.

A small one is often left over from time-slicing, where it divided the GPU. The manifest comes from a tenant, so only the number
is taken from it.
"""

import math
import re
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.model.messages.explanation import Explanation

# Each engine's setting, and the fraction that it can usually have.
_SETTINGS = {
    "vLLM": ("--gpu-memory-utilization", 0.9),
    "SGLang": ("--mem-fraction-static", 0.85),
    "JAX": ("XLA_PYTHON_CLIENT_MEM_FRACTION", 0.75),
}
_PATTERNS = {
    engine: re.compile(re.sub(r"(?<=\w)-", "[-_]", setting) + r"""[\s=\\"']+(0?\.[0-9]{1,6}|1(?:\.0+)?)(?![\w.])""")
    for engine, (setting, _) in _SETTINGS.items()
}
_REFERENCE = re.compile(r"\$[({]?(\w+)[)}]?")
_NOTICEABLE = 0.06  # A smaller step gains less than a resize does.


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineFraction:
    """The `value` of an engine's `setting`, and the value that is `usual` for an engine that has its memory to itself."""

    engine: str
    setting: str
    value: float
    usual: float

    @property
    def is_small(self) -> bool:
        return self.value < self.usual - _NOTICEABLE

    def explain_raising(self) -> Explanation:
        limit = f"{self.setting} is {self.value:g}, so {self.engine} uses only {self.value * 100:g} % of its share"
        return Explanation(limit, f"set it to {self.usual:g}, because the share already limits it")

    def explain_shrinking(self, held_bytes: int, new_bytes: int) -> str:
        """Returns a clause with the fraction that gives the engine as much memory in a smaller share."""
        value = min(math.ceil(round(100 * self.value * held_bytes / new_bytes, 3)) / 100, max(self.usual, self.value))
        return f"{self.setting} {self.value:g} is a fraction of the share, so set it to {value:g} in the same edit"


def find_fraction(pod: Document, container: str) -> EngineFraction | None:
    """Returns the fraction in the container's command, arguments or environment. The last one counts."""
    spec = next((spec for spec in fields.containers(pod) if spec["name"] == container), {})
    if spec.keys().isdisjoint(("env", "command", "args")):
        return None
    variables = {variable["name"]: variable.get("value", "") for variable in spec.get("env") or ()}
    words = [*(f"{name}={value}" for name, value in variables.items()), *(spec.get("command") or ()), *(spec.get("args") or ())]
    text = _REFERENCE.sub(lambda reference: variables.get(reference[1], "")[:16], " ".join(words))
    for engine, (setting, usual) in _SETTINGS.items():
        if values := _PATTERNS[engine].findall(text):
            return EngineFraction(engine=engine, setting=setting, value=float(values[-1]), usual=usual)
    return None
