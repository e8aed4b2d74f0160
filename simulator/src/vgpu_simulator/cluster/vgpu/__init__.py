"""Simulated GPUs and the product on that cluster."""
