"""Makes Kubernetes retry what was rejected before this replica started."""
