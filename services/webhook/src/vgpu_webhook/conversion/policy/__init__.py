"""What becomes of a pod with old names. Pure."""
