"""Decides which placeholders should exist. Pure."""
