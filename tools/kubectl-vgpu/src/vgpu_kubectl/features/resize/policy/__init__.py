"""Decisions of resize, attach and detach, without I/O."""
