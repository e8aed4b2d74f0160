"""Writes the patterns of `vgpu_kube.pods.quota_keys` into the policies of base/quotas.yaml: `make chart`.

An admission policy cannot import an expression, so each of the three has a copy.
"""

import re
from pathlib import Path

from vgpu_kube.pods import quota_keys

POLICIES = Path(__file__).parent / "kustomize/base/quotas.yaml"
# A copy is recognized by a text that no other pattern of the file has.
_PATTERNS = {
    "deviceclass": quota_keys.GPUS,
    "manager[.]nvidia[.]com/": quota_keys.SHORT_FORM,
    ".*mem": quota_keys.MEMORY,
    ".*cores": quota_keys.CORES,
}


def with_current_keys(policies: str) -> str:
    def update(copy: re.Match[str]) -> str:
        return next((pattern.pattern for mark, pattern in _PATTERNS.items() if mark in copy[0]), copy[0])

    return re.sub(r"(?<=key\.matches\(')[^']*", update, policies)


if __name__ == "__main__":
    POLICIES.write_text(with_current_keys(POLICIES.read_text()))
