"""Decides which named configuration a node uses. Pure.

Source: k8s-device-plugin, cmd/config-manager/main.go for the order, and its chart's values for the default fallbacks.
"""

from collections.abc import Collection
from dataclasses import dataclass
from enum import StrEnum

from vgpu_state.errors import MalformedInput
from vgpu_state.ids import shown

REASON_REJECTED = "VgpuConfigurationRejected"
"""The reason of the Event about a configuration that is unknown or invalid."""

_DEFAULT = "default"


class Fallback(StrEnum):
    """What a node without the label may use: the configuration named `default`, the only one, or an empty one."""

    NAMED = "named"
    SINGLE = "single"
    EMPTY = "empty"


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """The rules by which a node selects its configuration.

    `label` is the key of the node label. A node without it uses `default` if that is set, or else the first fallback that exists.
    `single_file` is the file name of an installation without pools. While it is the only file, the label is ignored. Beside
    other files, it replaces a missing `default`.
    """

    label: str
    default: str = ""
    fallbacks: tuple[Fallback, ...] = (Fallback.NAMED, Fallback.SINGLE)
    single_file: str = ""

    def reads_label(self, names: Collection[str]) -> bool:
        return set(names) != {self.single_file}

    def select(self, names: Collection[str], value: str) -> str | None:
        """The name for a node whose label has `value`, which is empty without the label. None means an empty configuration.

        Raises:
            MalformedInput: there is no such configuration.
        """
        available = f"available: {', '.join(sorted(names)) or 'none'}"
        if wanted := value or self.default:
            if wanted not in names:
                source = f"node label {self.label}" if value else "DEFAULT_CONFIG"
                raise MalformedInput(
                    f"{source} names the unknown configuration {shown(wanted)} ({available}); correct it, or add that key to "
                    "the ConfigMap"
                )
            return wanted
        for fallback in self.fallbacks:
            if fallback is Fallback.EMPTY:
                return None
            if fallback is Fallback.SINGLE and len(names) == 1:
                return next(iter(names))
            if fallback is Fallback.NAMED and (defaults := [name for name in (_DEFAULT, self.single_file) if name in names]):
                return defaults[0]
        raise MalformedInput(
            f"the node has no label {self.label}, and no configuration is the default ({available}); label the node, or add "
            f"the key {_DEFAULT} to the ConfigMap"
        )
