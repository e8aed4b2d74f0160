"""`python -m vgpu_selftest LIMIT_BYTES`."""

from vgpu_selftest.probe import main

main()
