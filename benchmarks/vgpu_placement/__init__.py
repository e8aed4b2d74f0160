"""The placement benchmark: where the real kube-scheduler puts GPU pods, with and without packing, and at what cost."""
