"""`python -m vgpu_dra.selftest LIMIT_BYTES`."""

from vgpu_dra.selftest.probe import main

main()
