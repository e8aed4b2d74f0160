"""Settings per node pool: a node label selects one of several named configurations."""
