"""Clusters for the tests of preemption: one in memory, and a real control plane without kubelet."""
