- op: add
  path: /rules/-
  value: {apiGroups: [""], resources: [nodes], verbs: [patch]}
