"""Reads single Kubernetes objects: their names, conditions and GPU resources. Pure."""
