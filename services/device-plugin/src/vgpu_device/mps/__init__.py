"""CUDA's Multi-Process Service: one control daemon for each extended resource, and for each claim configuration, that uses it."""
