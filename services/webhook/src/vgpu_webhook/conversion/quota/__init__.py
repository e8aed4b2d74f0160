"""ResourceQuotas on legacy names and the short form. Kubernetes cannot enforce them: a converted pod lacks these resources."""
