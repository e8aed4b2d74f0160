"""The versions that the manual calls tested are those that the build files pin."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def _tested(name: str) -> set[str]:
    """The versions in the "Tested" rows of the compatibility page that start with this name."""
    page = (ROOT / "docs/reference/compatibility.md").read_text()
    cells = re.findall(rf"(?m)^\| {name} ([^|]*)\| Tested ", page)
    return {version for cell in cells for version in re.findall(r"\d[\d.]*\d(?:-rc\.\d+)?", cell)}


def _found(pattern: str, files: str) -> set[str]:
    return {version for path in ROOT.glob(files) for version in re.findall(pattern, path.read_text())}


def test_tested_kubernetes_releases_are_built() -> None:
    assert _tested("Kubernetes") == _found(r"k8s.io/kubernetes v(\S+)", "tests/cluster/*.mod")


def test_minimum_kubernetes_release_is_the_oldest_tested_one_and_stays_pinned() -> None:
    oldest = {min(_tested("Kubernetes"), key=lambda version: [int(number) for number in re.findall(r"\d+", version)])}

    assert _found(r"Minimum versions:\*\* Kubernetes ([\d.]+)", "README.md") == oldest
    assert _found(r"\* Kubernetes ([\d.]+) or newer", "docs/operate/requirements.md") == oldest
    assert _found(r"minimum=v(\S+)", "tests/cluster/module_files.sh") == oldest


def test_tested_allocators_are_built() -> None:
    built = {f"1.{minor}" for minor in _found(r"dynamic-resource-allocation v0\.([\d.]+) ", "tests/schedulers/*.sum")}

    assert _tested("The scheduler's DRA allocator of") == built


def test_tested_containerd_releases_are_installed() -> None:
    packaged = _found(r"\[(\d[\d.]*)\]=", "tests/containerd/install.sh")
    built = _found(r"containerd/containerd/v2 v(\S+)", "tests/containerd/go.mod")

    # Debian chooses the minor version of "2". tests/containerd/test_runtime.py compares that with the page.
    assert {re.sub(r"^2\.\d+$", "2", version) for version in _tested("containerd")} == packaged | built
    assert _found(r"(?s)Minimum versions:.*?containerd\s([\d.]+)", "README.md") == {min(packaged)}


def test_tested_helm_and_kustomize_are_installed() -> None:
    assert _tested(r"Python 3\.14,") == _found(r"(?m)^(?:  \d\) )?version=v?(\S+)", "deploy/install_*.sh")


def test_tested_cri_o_release_is_built() -> None:
    assert _tested("CRI-O") == _found(r"github.com/cri-o/cri-o v(\S+)", "tests/crio/go.mod")
