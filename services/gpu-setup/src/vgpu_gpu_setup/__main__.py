"""`python -m vgpu_gpu_setup`."""

from vgpu_gpu_setup.app import main

main()
