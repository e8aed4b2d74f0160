# Makes a later component fail if it would miss these changes: see order/check. This object is not rendered.
apiVersion: manager.nvidia.com/v1
kind: AppliedLast
metadata:
  name: platform
  annotations: {config.kubernetes.io/local-config: "true"}
