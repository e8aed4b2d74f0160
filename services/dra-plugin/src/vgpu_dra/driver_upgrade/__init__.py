"""Keeps dra-plugin running until its tenants have left for a driver upgrade of the GPU Operator."""
