"""The CUDA probe of `kubectl vgpu selftest`. It ships in the images that GPU nodes already have.

Where a limit is not enforced, it briefly exceeds its share by up to the size of two contexts. With oversubscription, it can
briefly hold its whole share on the GPU.
"""
