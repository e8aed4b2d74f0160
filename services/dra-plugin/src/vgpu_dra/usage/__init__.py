"""Publishes the monitor's usage of each claim in that claim's status, where its namespace can read it."""
