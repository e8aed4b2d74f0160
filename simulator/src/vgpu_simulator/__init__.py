"""A simulated GPU node: mock NVIDIA libraries, a kubelet, a container runtime, and launchers for the real ones."""
