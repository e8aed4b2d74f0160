"""Removes the node's startup taint once the node can serve."""
