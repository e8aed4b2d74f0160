"""Checks of the devices that a node publishes only on request."""
