# Dashboards for Grafana, in a ConfigMap with the label by which Grafana's sidecar finds dashboards. You can also import the files by hand:
# "Dashboards", "New", "Import". They need components/prometheus, and gpus.json also needs components/monitor.
#
# The sidecar must look into the driver's namespace too. In the Helm chart kube-prometheus-stack it looks into all namespaces. In the
# chart of Grafana, set `sidecar.dashboards.searchNamespace: ALL`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: vgpu-dashboards
    namespace: vgpu-manager
    files: [gpus.json, node-stack.json]
    options:
      disableNameSuffixHash: true
      labels: {grafana_dashboard: "1"}
