"""The cluster as values: its GPUs, pods and claims, and the installed driver."""
