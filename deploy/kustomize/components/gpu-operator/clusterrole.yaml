# For --evict-for-driver-upgrade. The operator's driver pod on the same node has these permissions too.
- op: add
  path: /rules/-
  value: {apiGroups: [""], resources: [pods], verbs: [list]}
- op: add
  path: /rules/-
  value: {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
