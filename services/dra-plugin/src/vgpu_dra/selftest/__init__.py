"""The probe of `kubectl vgpu selftest`. dra-plugin never imports it: it is here because GPU nodes have this image.

The device-plugin image has a copy of this package alone, so it must import nothing else from `vgpu_dra`.
"""
