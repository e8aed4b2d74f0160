"""Says at `kubectl apply` what a node could only say later, and turns old resource names into claims."""

from vgpu_state import moved_modules

moved_modules.install()
