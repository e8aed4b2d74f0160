"""`kubectl vgpu`: who uses which GPU, how much is free, and why a pod waits. It needs only the user's kubectl and rights."""

from vgpu_state import moved_modules

moved_modules.install()
