# Makes a later component fail if its pods would lack the toleration: see order/before-startup-taint. This object is not rendered.
apiVersion: manager.nvidia.com/v1
kind: AppliedLast
metadata:
  name: startup-taint
  annotations: {config.kubernetes.io/local-config: "true"}
# Of the toleration. A replacement needs a source.
operator: Exists
