"""`vgpu-demo`: shows on a simulated node how claims for GPU shares become limits inside containers."""

from vgpu_state.renamed import importer

importer.install()
