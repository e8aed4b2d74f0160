"""What to ask Prometheus, and what its answers mean. Pure."""
