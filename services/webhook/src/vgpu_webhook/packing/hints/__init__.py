"""components/node-hints: nominates a node on which a waiting GPU pod fits, so that the scheduler tries it first.

The release notes of Kubernetes 1.35 ask other components not to write nominatedNodeName. Source: kubernetes/kubernetes#135007
"""
