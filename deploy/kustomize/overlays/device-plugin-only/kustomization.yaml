# device-plugin alone: for clusters without Dynamic Resource Allocation, and wherever a pod needs only whole GPUs, MIG devices or
# replicas as `nvidia.com/gpu`. Before Kubernetes 1.30, apply it with --validate=warn, because recursiveReadOnly is unknown there.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../namespace
  - ../../device-plugin
