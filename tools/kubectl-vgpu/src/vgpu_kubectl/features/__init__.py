"""The logic of the commands."""
