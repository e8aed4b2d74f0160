"""Runs a real containerd and calls it through CRI."""
