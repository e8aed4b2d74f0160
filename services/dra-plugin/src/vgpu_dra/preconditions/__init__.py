"""What the node itself must provide for limits to hold: its container runtime, its SELinux policy and its mounts."""
