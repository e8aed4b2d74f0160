"""Infrastructure that all vGPU services share: startup, options, logging, gRPC, HTTP and kernel interfaces."""

from vgpu_state.renamed import importer

importer.install()
