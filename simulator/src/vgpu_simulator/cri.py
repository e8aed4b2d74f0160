"""CRI runtime.v1, the part that the simulated kubelet needs."""

from vgpu_simulator._gen.cri.runtime.v1 import *  # noqa: F403
