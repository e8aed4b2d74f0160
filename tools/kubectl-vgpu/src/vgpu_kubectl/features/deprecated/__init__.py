"""Deprecated: the logic behind released names of `why` and `ui`. Pure.

It compares sizes, and evaluates no selectors. The commands use `vgpu_kube.scheduling` and never load this package: each released
name imports it when it is called.
"""
