"""The former name of `vgpu_kube.requests.kinds`."""

from vgpu_kube.requests.kinds import read_kinds

__all__ = ["read_kinds"]
