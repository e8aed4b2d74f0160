"""`python -m vgpu_dra.driver_upgrade`."""

from vgpu_dra.driver_upgrade.hook import main

main()
