# Step 1 of components/site: copies the user's SiteSettings. Without this step they are rendered, and kubectl rejects them.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - unknown.yaml
patches:
  - target: {kind: SiteSettings}
    patch: |
      - {op: add, path: /metadata/annotations/config.kubernetes.io~1local-config, value: "true"}
  # A distribution's directories are already applied, and the next step needs the name.
  - target: {kind: ConfigMap, name: vgpu-node-paths}
    patch: |
      {apiVersion: v1, kind: ConfigMap, metadata: {name: vgpu-node-paths}, $patch: delete}
replacements:
  - source: {kind: SiteSettings, fieldPath: .}
    targets:
      - select: {kind: ConfigMap, name: unknown-site-settings}
        fieldPaths: [data]
        options: {create: true}
