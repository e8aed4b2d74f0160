# For GKE's Container-Optimized OS: the driver has its own directory, /etc does not survive a reboot, and there is no runtime
# class `nvidia`. See docs/operate/distributions.md. List it after the components that add pods or volumes.
#
# Source: GoogleCloudPlatform/container-engine-accelerators, nvidia-driver-installer/cos/daemonset-preloaded.yaml for the driver's
# directory, and cmd/nvidia_gpu/nvidia_gpu.go for its place in a container. Google Cloud, "Prepare GKE infrastructure for DRA
# workloads", for the node pool's settings.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - paths.yaml
components:
  - ../driver-root
  - ../manager-dir
  - ../without-nvidia-runtime
patches:
  # With a target, the patch is skipped in an installation without the webhook.
  - path: webhook.yaml
    target: {kind: Deployment, name: vgpu-webhook}
