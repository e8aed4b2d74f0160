# Makes the container device-plugin privileged: for MIG devices, which NVML shows to no other container, and for nodes without NVIDIA's
# container runtime. List it after components/device-plugin, or in an overlay of overlays/device-plugin-only.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/before-site
patches:
  - path: daemonset.yaml
  - target: {kind: SecurityContextConstraints, name: vgpu-device-plugin-host}
    patch: |
      - {op: replace, path: /allowPrivilegedContainer, value: true}
      - {op: replace, path: /allowPrivilegeEscalation, value: true}
      - {op: replace, path: /requiredDropCapabilities, value: []}
