"""Recognizes the controller's placeholders: pods that never run, and only make an autoscaler add nodes. Pure."""

from vgpu_kube.documents import Document

PLACEHOLDER = "vgpu-placeholder"
"""The start of their names, and their schedulerName, which no scheduler serves. components/autoscaling has it too."""
REASON_NO_NODE = "VgpuNoNodeRequested"
"""The reason of the Event on a waiting pod that gets no placeholder."""


def is_placeholder(pod: Document) -> bool:
    return bool(pod["spec"].get("schedulerName") == PLACEHOLDER)
