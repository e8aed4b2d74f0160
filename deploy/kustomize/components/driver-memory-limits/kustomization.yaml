# Experimental. Enables the feature gate DriverMemoryLimits: NVIDIA's driver R615 or newer also enforces the memory of each share,
# through the cgroup controller dmem. Adds the DeviceClass of shares without the enforcement library. List it after monitor.
#
# See docs/operate/driver-memory-limits.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - deviceclass.yaml
patches:
  - path: daemonset.yaml
  - path: default-class.yaml
  - path: monitor.yaml
    target: {kind: DaemonSet, name: vgpu-monitor}
