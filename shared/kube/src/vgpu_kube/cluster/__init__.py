"""What the cluster-wide services share: watch caches, the reduced objects in them, and leader election."""
