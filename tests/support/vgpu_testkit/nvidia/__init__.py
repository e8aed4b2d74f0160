"""NVIDIA's real parts in tests: driver files, container toolkit and headers."""
