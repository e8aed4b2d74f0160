"""Which pods get a node hint, and for which node. Pure."""
