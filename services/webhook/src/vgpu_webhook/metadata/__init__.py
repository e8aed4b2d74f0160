"""Warnings about our annotations and labels on claims, templates, pods and workloads."""
