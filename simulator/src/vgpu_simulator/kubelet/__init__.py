"""A simulated kubelet: plugin registration, DRA calls and the PodResources API."""
