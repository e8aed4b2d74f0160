"""The former name of `vgpu_kube.requests.hardware`."""

from vgpu_kube.requests.hardware import DeviceModel, Hardware, Node, SliceDevices, read_slice

__all__ = ["Device", "Hardware", "Node", "Offer", "read_slice"]

Device = DeviceModel
Offer = SliceDevices
