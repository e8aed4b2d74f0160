"""Says what each container has been given of the node's GPUs, and what it uses. Changes nothing."""

# For `vgpu_daemon.keeper`. No pod waits for a restart of the monitor, so it saves the memory that a fast restart costs.
IMPORT_AFTER_FORK = True
