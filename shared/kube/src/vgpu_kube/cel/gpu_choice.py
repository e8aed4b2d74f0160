"""The annotation with which the short form chooses its GPUs by model or UUID, and the selector that it becomes. Pure.

The selectors of the legacy annotations match any part of a name, so that `L4` selects an L40S, and admission cannot validate
their UUIDs. This one matches whole words, and can be evaluated without the CEL library.
"""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache

from vgpu_state import driver
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import shown
from vgpu_state.objects.messages import Message

USE_GPU = f"{driver.NAME}/use-gpu"

_MAX_ENTRIES = 32
_ATTRIBUTES = f"device.attributes['{driver.NAME}']"
_UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_MODEL = re.compile(r"[a-z0-9][a-z0-9 _.()-]{0,63}")
_INDEX_OR_PARTIAL_UUID = re.compile(r"[0-9]{1,2}|(?:gpu|mig)[ 0-9-].*")
_GAP = r"\W*"  # so that RTX3060 and RTX-3060 match too
_MODELS_IN_SELECTOR = re.compile(r"\\b\(([a-z0-9|]+(?:\\W\*[a-z0-9|]+)*)\)")


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuChoice:
    """The GPUs that have one of the `uuids`, or whose name matches one of the regular expressions in `models`."""

    uuids: tuple[str, ...]
    models: tuple[str, ...]

    @property
    def selector(self) -> str:
        """The CEL expression. Of the user's text, only letters, digits and a UUID's hyphens reach it."""
        by_uuid = [f"{_ATTRIBUTES}.uuid in {json.dumps(self.uuids)}"] if self.uuids else []
        by_model = [f"{_ATTRIBUTES}.productName.matches(r'{self._pattern}')"] if self.models else []
        return " || ".join(by_uuid + by_model)

    def matches_model(self, product_name: str) -> bool:
        return bool(self.models and re.search(self._pattern, product_name, re.ASCII))

    @property
    def _pattern(self) -> str:
        return rf"(?i)\b({'|'.join(self.models)})\b"


def parse_choice(text: str) -> GpuChoice | None:
    """Parses the annotation's list of models and UUIDs. Returns None if it is empty.

    Raises:
        MalformedInput: the list is too long, or an entry is neither.
    """
    entries = [" ".join(entry.split()) for entry in re.split(r"[,;\n]", text) if entry.strip()]
    if len(entries) > _MAX_ENTRIES:
        raise MalformedInput(f"annotation {USE_GPU} has {len(entries)} entries; list at most {_MAX_ENTRIES}, or use a claim")
    uuids, models = [], []
    for entry in entries:
        if uuid := _UUID.fullmatch(entry.lower().removeprefix("gpu-")):
            uuids.append(f"gpu-{uuid[0]}")
        else:
            models.append(_parse_model(entry))
    return GpuChoice(uuids=tuple(uuids), models=tuple(models)) if entries else None


@lru_cache(maxsize=256)
def read_selector(selector: str) -> GpuChoice | None:
    """Returns the choice that has exactly this selector, if any."""
    models = _MODELS_IN_SELECTOR.search(selector)
    choice = GpuChoice(
        uuids=tuple(f"gpu-{uuid}" for uuid in _UUID.findall(selector)), models=tuple(models[1].split("|")) if models else ()
    )
    return choice if selector and choice.selector == selector else None


def explain_unmatched(text: str, models: Iterable[str]) -> str:
    """Returns the message for an annotation that selects no GPU. `models` are those of the GPUs with shares."""
    uuids = t" (`nvidia-smi -L` on a node prints their UUIDs)" if _UUID.search(text.lower()) else t""
    return Message(
        f"no GPU matches the pod's annotation {USE_GPU}: {shown(text)}",
        t"the GPUs with shares are {', '.join(sorted(set(models)))}" + uuids,
        "change or remove the annotation in the manifest",
    )


def _parse_model(entry: str) -> str:
    """Returns a regular expression. It omits the vendor, which some names lack and others have before a brand."""
    model = re.sub(r"^(?:nvidia[ _-])+", "", entry.lower())
    if not _MODEL.fullmatch(model) or _INDEX_OR_PARTIAL_UUID.fullmatch(model):
        raise MalformedInput(
            f"annotation {USE_GPU} has {shown(entry)}; expected a model such as RTX 3060, or a GPU's whole UUID, as "
            "`nvidia-smi -L` prints them; separate several with commas"
        )
    return _GAP.join(re.findall(r"[a-z]+|[0-9]+", model))
