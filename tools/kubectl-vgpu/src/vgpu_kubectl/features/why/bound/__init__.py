"""Pods that are bound to a node: what a Terminating one waits for, and the GPUs that no container can use."""
