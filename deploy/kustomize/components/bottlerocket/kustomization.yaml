# For Bottlerocket's NVIDIA variants. Its SELinux policy lets no pod of the type spc_t write to /etc, and its runtime gives GPUs by
# NVIDIA_VISIBLE_DEVICES only to privileged containers. See docs/operate/distributions.md. List it after the components that add
# pods or volumes.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - paths.yaml
components:
  - ../manager-dir
  - ../without-nvidia-runtime
