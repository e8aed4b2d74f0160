/* `nvidia-smi compute-policy`: lists and sets the time slices of GPUs. */
#ifndef VGPU_SMI_COMPUTE_POLICY_H
#define VGPU_SMI_COMPUTE_POLICY_H

/* Runs the subcommand with the arguments after its name, which end with NULL. Returns the exit status. */
int compute_policy(char **arguments);

#endif
