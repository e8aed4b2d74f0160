# Older copies of overlays/production have their own quota vgpu-manager-critical-pods, and kustomize rejects two objects with one
# name. Patches still find this quota by that name, and ../quota-name restores it for newer copies.
- {op: replace, path: /metadata/name, value: vgpu-manager-system-pods}
- {op: add, path: /metadata/annotations/manager.nvidia.com~1renamed, value: "true"}
