"""`vgpuctl`: the same answers on a node, without Kubernetes."""
