"""The CUDA probe of `kubectl vgpu selftest`. It ships in the images that GPU nodes already have."""
