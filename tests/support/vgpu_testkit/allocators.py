"""The releases of kube-scheduler's DRA allocator that tests/schedulers/build.sh builds."""

import os
import re
from pathlib import Path

_ROOT = Path(__file__).parents[3]
_PINS = ["tests/schedulers/releases.sum", *(["tests/schedulers/1.38.sum"] if os.environ.get("K8S") == "1.38" else [])]

PROGRAMS = _ROOT / "build/schedulers"
VERSIONS = [
    f"1.{version}"
    for pins in _PINS
    for version in re.findall(r"^k8s.io/dynamic-resource-allocation v0\.([^ /]+) ", (_ROOT / pins).read_text(), re.MULTILINE)
]
