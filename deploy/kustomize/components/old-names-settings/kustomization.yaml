# For a site that changed the resource names or defaults of HAMi or vgpu-manager. Copies the key `settings` of the ConfigMap
# vgpu-old-names to the webhook and its match conditions: docs/migrate/legacy-names.md. List it after components/old-names.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: deployment.yaml
    target: {kind: Deployment, name: vgpu-webhook}
replacements:
  - source: {kind: ConfigMap, name: vgpu-old-names, fieldPath: data.settings}
    targets:
      - select: {kind: Deployment, name: vgpu-webhook}
        fieldPaths:
          - spec.template.spec.containers.[name=webhook].env.[name=VGPU_OLD_NAMES_SETTINGS].value
      - select: {kind: MutatingWebhookConfiguration, name: vgpu-manager}
        fieldPaths:
          - webhooks.*.matchConditions.[name=asks-by-old-names].expression
        options: {delimiter: "'", index: 1}
