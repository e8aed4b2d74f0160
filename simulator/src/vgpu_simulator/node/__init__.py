"""The directories, GPUs, claims and service processes of a simulated node."""
