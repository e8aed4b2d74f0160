"""Registers the processes that use a vGPU, for the enforcement library inside each container."""

from vgpu_state.renamed import importer

importer.install()
