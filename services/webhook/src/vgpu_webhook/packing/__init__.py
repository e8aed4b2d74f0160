"""Mutators for the node and the GPUs that a pod prefers. All but `shares` belong to components/packing."""
