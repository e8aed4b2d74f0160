"""Formats devices for messages. Pure."""

from __future__ import annotations

from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kubectl.model.documents import gpu_number
from vgpu_state import driver


def shown_place(device: PoolDevice) -> str:
    number = gpu_number(device.id.device) if device.id.driver == driver.NAME else None
    return f"{device.node}, device {device.id.device}" if number is None else f"{device.node}, GPU {number}"
