"""Delays the shutdown of the containers in the vgpu-manager pod, without a preStop hook."""
