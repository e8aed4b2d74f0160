"""The probe of `kubectl vgpu selftest`. dra-plugin never imports it: it is here because every GPU node has this image."""
