"""Serves kubelet's Device Plugin API: the GPUs that pods request as `nvidia.com/gpu`."""

from vgpu_state.renamed import importer

importer.install()
