"""`python -m vgpu_mps`."""

from vgpu_mps.app import main

main()
