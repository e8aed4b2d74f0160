"""Converts the short form and legacy resource names to claims."""
