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
          # A flag, so that it adds to the gates that other components or your overlay set in the variable.
          args: ["--feature-gates=$(VGPU_FEATURE_GATES),GPUHotplug=true"]
          securityContext:
            capabilities:
              # Each hotplug container gets its own device nodes.
              add: [MKNOD]
