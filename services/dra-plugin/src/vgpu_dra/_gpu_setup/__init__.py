"""gpu-setup, the privileged process that creates MIG instances and sets time slices, and dra-plugin's client of it."""
