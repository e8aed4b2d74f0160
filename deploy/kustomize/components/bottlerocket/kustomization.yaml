# For Bottlerocket's NVIDIA variants. Its SELinux policy lets no pod of the type spc_t write to /etc, and its runtime gives GPUs by
# NVIDIA_VISIBLE_DEVICES only to privileged containers. See docs/operate/distributions.md. List it after the components that add
# pods or volumes.
#
# spc_t is an alias of control_t there. Our pods do not need super_t.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - paths.yaml
components:
  - ../manager-dir
  - ../without-nvidia-runtime
