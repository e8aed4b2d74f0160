"""What gpu-setup does with NVML, and the status file through which services without privileges see MIG GPUs."""

SOCKET = "gpu-setup.sock"
