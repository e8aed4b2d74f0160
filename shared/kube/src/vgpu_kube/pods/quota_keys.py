"""Which keys of a ResourceQuota limit GPUs, and which budgets a namespace needs to get what such a quota cannot count. Pure.

`make chart` writes the patterns into the policies in deploy/kustomize/base/quotas.yaml.
"""

import re
from collections.abc import Collection

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL
from vgpu_kube.documents import Document

_CLASSES = "(v?gpu-manager|mig-manager[^/]*|(gpu|mig)[.]nvidia[.]com)"
GPUS = re.compile(
    "^requests[.]nvidia[.]com/(v?gpu|mig-)|^limits[.]nvidia[.]com/gpu(mem|cores)$|"
    f"^{_CLASSES}[.]deviceclass[.]resource[.]k8s[.]io/devices$|^requests[.]deviceclass[.]resource[.]kubernetes[.]io/{_CLASSES}$"
)
"""The keys for the device plugin's resources, the names of HAMi and vgpu-manager, and DeviceClasses.

Nothing enforces any other `limits.` key. A quota on the class for hotplug or for memory-only shares only forbids that feature.
"""
SHORT_FORM = re.compile("^(requests[.]|limits[.])?manager[.]nvidia[.]com/(memory|cores|count)$")
MEMORY, CORES = re.compile("nvidia[.]com/.*mem"), re.compile("nvidia[.]com/.*cores")


def has_key(quota: Document, pattern: re.Pattern[str]) -> bool:
    """Returns whether the quota has a key that matches one of this module's patterns."""
    return any(map(pattern.search, fields.mapping(quota, "spec", "hard")))


def missing_budgets(quota: Document, labels: Collection[str]) -> list[str]:
    """Returns the labels that a namespace with `labels` still needs, as arguments of `kubectl label`.

    A limit on memory or compute needs the budget for that. For a limit on a number of GPUs, either is enough.
    """
    needs_cores = has_key(quota, CORES)
    needs_memory = has_key(quota, MEMORY) or not (needs_cores or CORES_LABEL in labels)
    needed = ((MEMORY_LABEL, "SIZE", needs_memory), (CORES_LABEL, "PERCENT", needs_cores))
    return [f"{label}={value}" for label, value, is_needed in needed if is_needed and label not in labels]
