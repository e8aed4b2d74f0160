"""dra-plugin to gpu-setup: vgpu.gpusetup.v1."""

from vgpu_proto._gen.gpu_setup.vgpu.gpusetup.v1 import *  # noqa: F403
