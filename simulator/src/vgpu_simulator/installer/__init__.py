"""The command of the image vgpu-simulator: installs a simulated driver on a node. It needs only the standard library."""
