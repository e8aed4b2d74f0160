"""Decides which of our services publishes each GPU of this node, from two options that both services read. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from vgpu_gpus.inventory import Gpu
from vgpu_state import ids
from vgpu_state.errors import MalformedInput


class Owner(StrEnum):
    """The service that publishes a GPU. A GPU is never published twice."""

    DRA_PLUGIN = "dra-plugin"
    DEVICE_PLUGIN = "device-plugin"
    OTHER = "another GPU stack"


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuSelection:
    """Some GPUs of a node, by UUID or minor number, or all of them."""

    names: frozenset[str] = frozenset()
    is_all: bool = False

    def __contains__(self, gpu: Gpu) -> bool:
        return self.is_all or gpu.uuid in self.names or str(gpu.minor) in self.names


ALL = GpuSelection(is_all=True)
NONE = GpuSelection()


@dataclass(frozen=True, slots=True, kw_only=True)
class Owners:
    """The division of a node's GPUs between our services.

    `ours` are the GPUs of both services (--gpus), and `device_plugins` those of device-plugin (--device-plugin-gpus).
    """

    ours: GpuSelection = ALL
    device_plugins: GpuSelection = NONE

    def owner_of(self, gpu: Gpu) -> Owner:
        if gpu not in self.ours:
            return Owner.OTHER
        return Owner.DEVICE_PLUGIN if gpu in self.device_plugins else Owner.DRA_PLUGIN

    @property
    def expects_device_plugin(self) -> bool:
        """Whether some GPUs of the node may be advertised by a device plugin: by ours, or by that of another stack."""
        return not self.ours.is_all or self.device_plugins != NONE


def parse_owners(*, gpus: str, device_plugin_gpus: str) -> Owners:
    """Parses both options: `all`, or comma-separated minor numbers and UUIDs. device-plugin's also accepts `none`.

    Raises:
        MalformedInput: a word is neither the UUID of a GPU nor a number. The message names the option.
    """
    return Owners(
        ours=_parse_selection(gpus, {"all": ALL}, option="--gpus"),
        device_plugins=_parse_selection(device_plugin_gpus, {"all": ALL, "none": NONE}, option="--device-plugin-gpus"),
    )


def _parse_selection(text: str, words: Mapping[str, GpuSelection], *, option: str) -> GpuSelection:
    if text in words:
        return words[text]
    try:
        names = [word if word.isascii() and word.isdigit() else ids.parse_gpu_uuid(word) for word in text.split(",")]
    except MalformedInput as exc:
        raise MalformedInput(
            f"{option} is {ids.shown(text)}; expected {' or '.join(words)}, or a comma-separated list of GPU minor numbers and "
            "UUIDs"
        ) from exc
    return GpuSelection(names=frozenset(str(int(name)) if name.isdigit() else name for name in names))
