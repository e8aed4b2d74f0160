"""Runs a real Kubernetes cluster on one machine. Needs root and a checkout."""
