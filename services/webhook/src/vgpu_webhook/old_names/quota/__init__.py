"""ResourceQuotas on legacy resource names. Kubernetes cannot enforce them, because a converted pod no longer has the names."""
