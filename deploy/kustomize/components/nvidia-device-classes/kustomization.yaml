# Serves claims that name the DeviceClasses of NVIDIA's DRA driver: docs/migrate/from-nvidia-dra-driver.md.
# It replaces that driver's classes, so no new claim of these classes is allocated on that driver's nodes.
# Validation and budgets treat an alias like its original, but a ResourceQuota counts each class name separately.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - admission.yaml
  - deviceclasses.yaml
