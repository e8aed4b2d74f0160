"""Decides what is an overrun, who is told, and which container is stopped. Pure."""
