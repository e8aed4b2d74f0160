"""Runs the checks that a change affects, for `make check`. CI runs all of them.

It chooses by path, because a choice by imports would miss the tests that start processes.
"""

# ruff: noqa: T201

import subprocess
import sys
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).parents[1]

_ARCHITECTURE = "tests/architecture/test_{}.py".format
_MANUAL = " ".join(map(_ARCHITECTURE, ("documents", "documented_names")))
_PAGES = f"{_MANUAL} {_ARCHITECTURE('manual_blocks')}"
_PYTHON = " ".join(map(_ARCHITECTURE, ("tree", "wording")))
_PRODUCT = f"{_PYTHON} {_MANUAL} {_ARCHITECTURE('advice')} tests/compatibility/test_released_docs.py"
_OPTIONS = (
    "tests/unit/daemon/test_options.py tests/unit/device/settings/test_command_line.py "
    "tests/unit/dra/test_config.py tests/unit/monitor/test_config.py tests/unit/webhook/test_config.py"
)

# For the paths that start with a key: the nearest tests, and the steps of .ci/run that have slower ones. The first match counts.
# Any other path, such as the rest of `shared` or the test kit, selects all of `make test`.
_AFFECTED = {
    # Each service's flags are declared here. The service that reads a new one has its own row.
    "shared/daemon/src/vgpu_daemon/options.py": (f"{_PRODUCT} {_OPTIONS}", "test cluster"),
    "services/controller/": (f"{_PRODUCT} tests/unit/controller", "cluster autoscalers"),
    "services/device-plugin/": (f"{_PRODUCT} tests/unit/device", "test cluster"),
    "services/dra-plugin/": (
        f"{_PRODUCT} tests/unit/dra tests/compatibility/test_released_slices.py",
        "test faults containerd cluster",
    ),
    "services/gpu-setup/": (f"{_PRODUCT} tests/system/gpu_setup", "faults cluster"),
    "services/monitor/": (f"{_PRODUCT} tests/unit/monitor", "test prometheus cluster"),
    "services/mps/": (f"{_PRODUCT} tests/unit/device/mps", "test cluster"),
    "services/nri-plugin/": (f"{_PRODUCT} tests/unit/nri", "test containerd crio"),
    "services/registry/": (f"{_PRODUCT} tests/unit/registry", "test containerd"),
    "services/webhook/": (f"{_PRODUCT} tests/unit/webhook", "cluster kueue"),
    "tools/kubectl-vgpu/": (f"{_PRODUCT} tests/unit/kubectl", "test browser cluster"),
    "tools/selftest-probe/": (f"{_PRODUCT} tests/unit/kubectl/selftest", "nvidia cluster"),
    "tools/hardware-check/": (f"{_PRODUCT} tests/unit/demo", "pip"),
    "library/": (f"{_PYTHON} tests/contract/test_library_layout.py", "library nvidia"),
    "deploy/": ("tests/architecture tests/compatibility/test_released_docs.py", "render prometheus images cluster"),
    "docs/": (_PAGES, "render cluster"),
    "benchmarks/": (f"{_PYTHON} tests/unit/placement", "benchmarks cluster"),
    ".ci/": (f"{_PYTHON} {_ARCHITECTURE('ci')} {_ARCHITECTURE('check')}", ""),
    ".github/": (f"{_ARCHITECTURE('ci')} {_ARCHITECTURE('release_workflow')}", ""),
}
_FAST_SUITES = {"architecture", "compatibility", "contract", "statemachine", "system", "unit"}
_OTHER_SUITES = {
    "autoscalers",
    "benchmarks",
    "browser",
    "cluster",
    "containerd",
    "images",
    "kueue",
    "library",
    "nvidia",
    "prometheus",
    "schedulers",
    "vm",
}


@dataclass(slots=True, kw_only=True)
class Selection:
    """The checks of a change. `unknown` has the paths that select all of `make test`, and `slower` the omitted steps."""

    tests: set[str] = field(default_factory=set)
    slower: set[str] = field(default_factory=set)
    unknown: list[str] = field(default_factory=list)
    renders: bool = False


def select(changed: Iterable[str]) -> Selection:
    """Returns the checks for these paths, which are relative to the repository."""
    selection = Selection()
    for path in changed:
        if (affected := _affected_by(path)) is None:
            selection.unknown.append(path)
            continue
        selection.tests.update(affected[0].split())
        selection.slower.update(affected[1].split())
        selection.renders |= path.startswith("deploy/")
    if selection.renders:
        selection.slower.discard("render")
    return selection


def _affected_by(path: str) -> tuple[str, str] | None:
    rules_of_tests = f"{_PYTHON} {_ARCHITECTURE('time_in_tests')}"
    match path.split("/"):
        case [name] if name.endswith(".md"):
            return f"{_PAGES} tests/compatibility/test_versions.py", "render cluster"
        case ["tests", "gpu", *_]:
            return rules_of_tests, "containerd"
        case ["tests", suite, *_] if suite in _OTHER_SUITES:
            return rules_of_tests, suite
        case ["tests", suite, *_, name] if suite in _FAST_SUITES and name.startswith("test_"):
            return f"{rules_of_tests} {path}", _steps_of_marks(ROOT / path)
    return next((affected for prefix, affected in _AFFECTED.items() if path.startswith(prefix)), None)


def _steps_of_marks(module: Path) -> str:
    """Returns the steps that run the module's marked tests, which `make test` leaves out."""
    text = module.read_text() if module.is_file() else ""
    return " ".join(step for step in ("privileged", "published", "render") if f"pytest.mark.{step}" in text)


def changed_paths(base: str, root: Path = ROOT) -> list[str]:
    """Returns the paths that differ from the last commit in common with `base`, including deleted and untracked files."""
    commands = (["diff", "--merge-base", base, "--name-only", "--no-renames"], ["ls-files", "--others", "--exclude-standard"])
    listed = "".join(
        subprocess.check_output(["git", command, "-z", *options], cwd=root, text=True) for command, *options in commands
    )
    return sorted(filter(None, listed.split("\0")))


def main(base: str) -> int:
    try:
        changed = changed_paths(base)
    except subprocess.CalledProcessError:
        sys.exit(f"cannot compare the work tree with {base}; name a branch or commit, as in `make check BASE=main`")
    selection = select(changed)
    targets = ["lint", "type", "proto-check", *(["kustomize", "helm", "render"] if selection.renders else [])]
    # pytest would run a file twice, or only that file, if it got the file's folder too.
    tests = [test for test in sorted(selection.tests) if (ROOT / test).exists() and not _is_below(test, selection.tests)]
    if selection.unknown:
        print(f"{selection.unknown[0]} can affect any test, so all of `make test` runs", flush=True)
        targets.append("test")
    elif tests:
        targets += ["test", f"TESTS={' '.join(tests)}"]
    status = subprocess.run(["make", "--no-print-directory", "--keep-going", *targets], cwd=ROOT, check=False).returncode
    print(f"\n{'Failed' if status else 'Passed'}. Files that differ from {base}: {len(changed)}")
    if selection.unknown:
        print("Slower suites were left out. To run all: .ci/run")
    elif selection.slower:
        print(f"Slower suites were left out. To run them: .ci/run --full {' '.join(sorted(selection.slower))}")
    return status


def _is_below(test: str, selected: Iterable[str]) -> bool:
    return any(test.startswith(f"{folder}/") for folder in selected)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
