"""Deletes GPU pods of lower priority for a pod that waits, and holds their node for it: docs/operate/preemption.md."""
