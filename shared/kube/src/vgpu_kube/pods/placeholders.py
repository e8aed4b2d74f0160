"""Recognizes the controller's placeholders: pods that never run, and only make an autoscaler add nodes. Pure."""

from vgpu_kube.documents import Document

PLACEHOLDER = "vgpu-placeholder"
"""The start of their names, and their schedulerName, which no scheduler serves. components/autoscaling has it too."""


def is_placeholder(pod: Document) -> bool:
    return bool(pod["spec"].get("schedulerName") == PLACEHOLDER)
