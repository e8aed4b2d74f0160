# For nodes whose container runtime has no NRI, or has it turned off. Removes nri-plugin; partitions are then made when a claim is
# prepared. docs/operate/runtimes.md#nodes-without-nri says what works less well.
#
# admission.yaml keeps pods from replacing their limits by a volume. It is for the whole cluster, also for nodes with NRI.
#
# When you change a node that had NRI, delete its vGPU pods: their containers go on running, but cannot start again after they
# end.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/check
  - ../eager-claims
resources:
  - admission.yaml
patches:
  - path: daemonset.yaml
