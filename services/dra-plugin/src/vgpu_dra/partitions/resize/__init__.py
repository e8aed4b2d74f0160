"""The limits and GPUs of a container that is already running."""
