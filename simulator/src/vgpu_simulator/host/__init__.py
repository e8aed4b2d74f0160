"""The host's /proc and cgroup trees, real or simulated."""
