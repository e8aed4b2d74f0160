"""Facts about GPUs that are not shares: device plugin resources and MIG devices. Pure."""
