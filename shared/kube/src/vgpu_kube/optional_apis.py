"""The paths of the APIs that only some clusters have."""

KARPENTER = "/apis/karpenter.sh/v1"

POD_GROUPS = tuple(f"/apis/scheduling.k8s.io/{version}/podgroups" for version in ("v1", "v1beta1", "v1alpha3", "v1alpha2"))
"""The paths of PodGroups, the newest version first."""

TAINT_RULES = tuple(f"/apis/resource.k8s.io/{version}/devicetaintrules" for version in ("v1", "v1beta2", "v1alpha3"))
"""The paths of DeviceTaintRules. Before Kubernetes 1.37, they have an older version, or are disabled."""
