# overlays/production for OpenShift with the GPU Operator's driver container. See docs/operate/distributions.md#openshift.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../production
components:
  - ../../components/gpu-operator
  - ../../components/openshift
  - ../../order/platform
