"""The admission webhook: reports at `kubectl apply` what a node would reject later, and converts GPU resources to claims."""

from vgpu_state.renamed import importer

importer.install()
