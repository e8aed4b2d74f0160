"""A model of kube-scheduler: which devices and nodes a pod can get. Pure."""
