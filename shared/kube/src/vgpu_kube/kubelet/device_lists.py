"""The devices of a container, as kubelet lists them."""

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedDevice:
    """A device that kubelet gave a container. `share_id` is None where the device has none, and with kubelet before 1.35."""

    claim_namespace: str
    claim_name: str
    driver: str
    pool: str
    device: str
    share_id: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerDevices:
    """A container of a pod that has not terminated. Init containers are not listed, other than sidecars.

    `claimed` are all devices of the claims that the container uses, also those of requests that it does not name.
    `plugin_devices` are the ids of devices from device plugins, by resource.
    """

    namespace: str
    pod: str
    container: str
    claimed: frozenset[ListedDevice]
    plugin_devices: Mapping[str, frozenset[str]]
