"""The mutators of components/packing: which node a GPU pod prefers, and which GPUs a claim prefers."""
