"""Validates and installs the enforcement library."""
