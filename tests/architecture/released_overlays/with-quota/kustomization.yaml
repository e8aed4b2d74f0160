# What a cluster with other tenants needs besides. Copy it, name your images, add components:
#   components: [../../components/resources, ../../components/library-set]  # which says what else it needs
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
  - resourcequota.yaml
components:
  - ../../components/resources
patches:
  - path: daemonset.yaml
