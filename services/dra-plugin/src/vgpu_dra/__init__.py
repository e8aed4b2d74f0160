"""Serves kubelet; sole writer of the claims/ tree."""

from vgpu_state.renamed import importer

importer.install()
