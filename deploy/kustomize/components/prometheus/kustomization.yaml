# Has a Prometheus of the Prometheus Operator read the metrics of all our processes, and raise the alerts of docs/operate/alerts.md.
#
# Your Prometheus may choose its PodMonitors and PrometheusRules by a label, such as `release: kube-prometheus-stack`. Add that label in
# your overlay. With components/network-policy, Prometheus must be in the namespace that is named there.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - podmonitor.yaml
  - alerts.yaml
