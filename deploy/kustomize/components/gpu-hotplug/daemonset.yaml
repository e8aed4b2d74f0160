apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-manager
  namespace: vgpu-manager
spec:
  template:
    spec:
      containers:
        - name: dra-plugin
          # A flag, so that it adds to the gates that other components or your overlay set in the variable. It follows the
          # image's entrypoint in `command`, because an overlay's `args` would replace ours.
          command: [python, -m, vgpu_daemon.keeper, vgpu_dra, "--feature-gates=$(VGPU_FEATURE_GATES),GPUHotplug=true"]
          securityContext:
            capabilities:
              # Each hotplug container gets its own device nodes. This list replaces that of the base.
              add: [KILL, MKNOD]
