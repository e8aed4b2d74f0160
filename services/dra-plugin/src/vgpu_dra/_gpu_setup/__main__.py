"""`python -m vgpu_dra._gpu_setup`."""

from vgpu_dra._gpu_setup.app import main

main()
