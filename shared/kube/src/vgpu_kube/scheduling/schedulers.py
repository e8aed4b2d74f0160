"""The values of `spec.schedulerName` that mean the cluster's own kube-scheduler. Pure.

Source: GKE's page "About GKE cluster autoscaling". Its profile `optimize-utilization` renames the scheduler of all pods.
"""

DEFAULT_SCHEDULER = "default-scheduler"
KUBE_SCHEDULER_NAMES = (DEFAULT_SCHEDULER, "gke.io/optimize-utilization-scheduler")


def is_kube_scheduler(name: str | None) -> bool:
    """Returns whether kube-scheduler places a pod with this `schedulerName`. Without a name, a pod gets the default."""
    return not name or name in KUBE_SCHEDULER_NAMES
