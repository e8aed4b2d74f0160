"""DeviceTaintRules, applied to the cluster's GPUs. Pure."""
