"""The former name of `vgpu_simulator.cri`. It needs the simulator, so the images omit it."""

from vgpu_simulator.cri import *  # noqa: F403
