"""Memory limits that NVIDIA's driver enforces in the kernel, through the cgroup controller dmem."""
