/* `nvidia-smi compute-policy`: lists and sets the time slices of GPUs. `nvidia-smi --compute-mode` sets their compute mode. */
#ifndef VGPU_SMI_COMPUTE_POLICY_H
#define VGPU_SMI_COMPUTE_POLICY_H

/* Runs the subcommand with the arguments after its name, which end with NULL. Returns the exit status. */
int compute_policy(char **arguments);

/* Sets the compute mode with this name on the comma-separated GPUs `ids`, or on all for NULL. Returns the exit status. */
int compute_mode(const char *name, char *ids);

#endif
