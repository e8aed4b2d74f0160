"""The decisions of the packing mutators. Pure."""
