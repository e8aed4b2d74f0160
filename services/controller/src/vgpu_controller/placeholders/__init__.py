"""Keeps pods that stand for waiting claims, so that an autoscaler adds nodes for them."""
