"""Quota accounting. Pure."""
