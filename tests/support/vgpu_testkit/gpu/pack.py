"""Copies all that tests/gpu needs into a folder, for a machine without a network: `python -m vgpu_testkit.gpu.pack FOLDER`.

That machine needs the same architecture, and a glibc that is no older. It brings the driver and the frameworks.
"""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Iterable
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement

from vgpu_testkit.gpu.runtime import PACKED_PROGRAMS, NotInstalled, find_programs
from vgpu_testkit.library.container import REPOSITORY

_SOURCES = ("shared/*/src", "services/*/src", "tools/*/src", "simulator/src")
_OTHER_PATHS = ("pyproject.toml", "tests/conftest.py", "tests/gpu", "tests/support", "benchmarks/gpu_speed.py", "build/native")
_DISTRIBUTIONS = (
    *(
        "aiohttp",
        "betterproto",
        "grpclib",
        "h11",
        "kubernetes-asyncio",
        "nvidia-ml-py",
        "prometheus-client",
        "protobuf",
        "pyyaml",
    ),
    *("rich", "structlog", "hypothesis", "pytest", "pytest-asyncio", "pytest-timeout"),
)
_UNUSED_STDLIB = ("site-packages", "test", "idlelib", "tkinter", "_tkinter*", "ensurepip", "config-*", "__pycache__")


def pack(folder: Path) -> None:
    """Creates the folder. Raises NotInstalled."""
    programs = find_programs()
    if sys.base_prefix == "/usr":
        raise NotInstalled("the system's Python cannot be moved; create .venv from conda-forge's: `make clean venv PYTHON=...`")
    folder.mkdir(parents=True)
    site = _copy_python(folder / "python")
    for name in _with_dependencies(_DISTRIBUTIONS):
        _copy_distribution(metadata.distribution(name), site)
    _copy_checkout(folder / "checkout", site)
    (folder / "checkout" / PACKED_PROGRAMS).mkdir()
    for name, program in programs.items():
        subprocess.run(["strip", "-o", folder / "checkout" / PACKED_PROGRAMS / name, program], check=True)
    shutil.copy(REPOSITORY / "tests/gpu/run.sh", folder / "run")


def _copy_python(target: Path) -> Path:
    """Copies the interpreter with the libraries that came with it, and returns its empty directory for packages."""
    interpreter, stdlib = Path(sys.executable).resolve(), Path(sysconfig.get_path("stdlib"))
    copied = shutil.copytree(stdlib, target / "lib" / stdlib.name, ignore=shutil.ignore_patterns(*_UNUSED_STDLIB))
    (target / "bin").mkdir()
    subprocess.run(["strip", "-o", target / "bin/python", interpreter], check=True)
    modules = [stdlib / "lib-dynload" / module.name for module in (copied / "lib-dynload").glob("*.so")]
    needed = subprocess.check_output(["ldd", interpreter, *modules], text=True)
    for library in map(Path, set(re.findall(r"=> (/\S+)", needed))):
        if library.resolve().is_relative_to(Path(sys.base_prefix).resolve()):
            shutil.copy(library, target / "lib")
    subprocess.run(["strip", "--strip-debug", *target.rglob("*.so*")], check=True)
    (copied / "site-packages").mkdir()
    return copied / "site-packages"


def _with_dependencies(names: Iterable[str]) -> set[str]:
    found, pending = set(), list(names)
    while pending:
        distribution = metadata.distribution(pending.pop())
        if distribution.name not in found:
            found.add(distribution.name)
            requirements = map(Requirement, distribution.requires or ())
            pending += [needed.name for needed in requirements if not needed.marker or needed.marker.evaluate({"extra": ""})]
    return found


def _copy_distribution(distribution: metadata.Distribution, site: Path) -> None:
    for file in distribution.files:
        if not {"..", "__pycache__"} & set(file.parts):
            (site / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file.locate(), site / file)


def _copy_checkout(target: Path, site: Path) -> None:
    sources = [path for pattern in _SOURCES for path in sorted(REPOSITORY.glob(pattern))]
    for path in (*sources, *(REPOSITORY / name for name in _OTHER_PATHS)):
        copy = target / path.relative_to(REPOSITORY)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path.is_dir():
            shutil.copytree(path, copy, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy(path, copy)
    (site / "vgpu.pth").write_text(
        "".join(f"{os.path.relpath(target / path.relative_to(REPOSITORY), site)}\n" for path in sources)
    )


if __name__ == "__main__":
    try:
        pack(Path(sys.argv[1]))
    except NotInstalled as error:
        sys.exit(f"cannot pack the GPU suite: {error}")
