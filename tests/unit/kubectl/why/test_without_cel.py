"""The plugin where the CEL library cannot be loaded, as with the one-file build on another platform."""

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from vgpu_kube.cel.matching import _own_selector, class_selector
from vgpu_kube.requests.asked import selectors_of

_PROGRAM = """
import sys
sys.modules["cel_expr_python"] = None
from vgpu_testkit.kubectl.documents import claim
from vgpu_testkit.kubectl.scheduling import *
sys.version_info = (3, int(sys.argv[1]))
cluster = snapshot_of(published("node-a", l4(0), l4(5)), [claim("a", "holder", device="gpu-5")])
for condition in ("minor == 0", "minor == 5", "minor > 4"):
    found = verdict(cluster, claim_for(share(1, 1, f"{ATTRIBUTES}.{condition}")))
    print(found.fits, *found.fits_without)
print(*found.reasons)
from vgpu_kube.cel.matching import evaluate, read_device
mig = read_device("manager.nvidia.com", {"attributes": {"profile": {"string": "1g.10gb+me"}}})
print(*(evaluate([f"{ATTRIBUTES}.profile == '{one}'"], mig) for one in ("1g.10gb+me", "1g.10gb")))
"""
_ROOT = Path(__file__).parents[4]


@pytest.mark.parametrize(
    ("minor", "advice"),
    [
        ("14", "run `python3 -m pip install cel-expr-python`"),
        ("15", "install the plugin with pip on a Python before 3.15"),
    ],
)
def test_own_selectors_work_and_others_name_the_library(minor: str, advice: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", _PROGRAM, minor], cwd=_ROOT / "tests/support", capture_output=True, text=True, check=True
    )

    assert done.stdout.splitlines() == [
        "True",
        "False default/holder",
        "None",
        "cannot evaluate the selectors of request r0: the CEL library is not installed; "
        f"{advice} (see docs/use/why.md#selectors)",
        "True False",
    ]


def test_every_shipped_class_has_a_selector_that_needs_no_library() -> None:
    texts = [text for path in _ROOT.glob("deploy/kustomize/**/*.yaml") if "\nkind: DeviceClass" in (text := path.read_text())]
    found = {
        selector for text in texts for document in yaml.safe_load_all(text) for selector in selectors_of(document.get("spec", {}))
    }

    assert found >= {class_selector(kind) for kind in ("vgpu", "gpu", "mig", "hotplug")}
    assert [selector for selector in found if _own_selector(selector) is None] == []
