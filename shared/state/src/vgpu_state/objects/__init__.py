"""Values that refer to Kubernetes objects."""
