"""NVIDIA's MPS control program and its files, for device-plugin and the MPS pod."""
