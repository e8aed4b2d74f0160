# Lets only our own pods use the runtime class `nvidia`. By default NVIDIA's container runtime gives a container all GPUs of the
# node, without a claim and without limits, if its environment or its image says NVIDIA_VISIBLE_DEVICES=all.
#
# The policy is for the whole cluster. Do not use it where pods get GPUs from NVIDIA's device plugin: they need the runtime class.
# It does not help where NVIDIA's runtime is the node's default runtime: see docs/operate/security.md#gpus-without-a-claim.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/before-site
resources:
  - admission.yaml
