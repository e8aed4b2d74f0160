# Renders an SCC, and adds the fields that are the same in all.
- {op: remove, path: /metadata/annotations/config.kubernetes.io~1local-config}
- {op: add, path: /metadata/labels, value: {app.kubernetes.io/part-of: vgpu-manager}}
- {op: add, path: /priority, value: 0}
- {op: add, path: /allowHostDirVolumePlugin, value: true}
- {op: add, path: /allowHostIPC, value: false}
- {op: add, path: /allowHostNetwork, value: false}
- {op: add, path: /allowHostPorts, value: false}
- {op: add, path: /defaultAddCapabilities, value: []}
- {op: add, path: /seLinuxContext, value: {type: MustRunAs, seLinuxOptions: {type: spc_t, level: s0}}}
# Our containers have a read-only root. `true` would force that on other pods too, since a cluster administrator may use any SCC.
- {op: add, path: /readOnlyRootFilesystem, value: false}
# MustRunAs would add a group to the pod, and an fsGroup makes the token readable for that group.
- {op: add, path: /fsGroup, value: {type: RunAsAny}}
- {op: add, path: /supplementalGroups, value: {type: RunAsAny}}
