"""Serves kubelet; sole writer of the claims/ tree."""

from vgpu_state import moved_modules

moved_modules.install()
