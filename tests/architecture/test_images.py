"""The lock files that the images are installed from. What the images hold is tested by running them, in tests/images."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS

ROOT = Path(__file__).parents[2]
LOCKS = ("services/requirements.lock", "services/dra-plugin/requirements.lock")


def _entries(name: str) -> dict[str, str]:
    """The lines of each package: the version, and its hashes. On which Python it is needed depends on who needs it."""
    entries = re.split(r"\n(?=\S)", re.sub(r" ; .*(?= \\)", "", (ROOT / name).read_text()).strip())
    return {entry.partition("==")[0]: entry for entry in entries}


def _service_sources() -> list[Path]:
    return [path for part in ("services/*", "shared/*", "tools/selftest-probe") for path in ROOT.glob(f"{part}/src/**/*.py")]


@pytest.mark.parametrize("name", [*LOCKS, "services/webhook/requirements.lock", "tools/kubectl-vgpu/requirements.lock"])
def test_the_images_have_the_versions_that_the_tests_ran_with(name: str) -> None:
    assert _entries(name).items() <= _entries("requirements.lock").items()


def test_only_dra_plugin_has_a_client_of_the_api_server_and_of_the_driver() -> None:
    common, own = (set(_entries(name)) for name in LOCKS)

    assert {"aiohttp", "certifi", "kubernetes-asyncio", "nvidia-ml-py", "pyyaml", "urllib3"} <= own
    assert common & (own | {"pytest", "mypy", "ruff", "grpcio-tools", "hatchling"}) == set()


def test_webhook_adds_only_what_its_lower_layers_lack() -> None:
    assert set(_entries("services/webhook/requirements.lock")) == {"cel-expr-python", "cffi", "cryptography", "pycparser"}


def test_process_tests_have_the_optimization_level_of_the_images() -> None:
    levels = re.findall(r"^ENV .*PYTHONOPTIMIZE=(\d)", (ROOT / "Dockerfile").read_text(), re.MULTILINE)

    assert levels == [SERVICE_OPTIONS["PYTHONOPTIMIZE"]] == ["2"]


def test_isolated_child_of_a_service_keeps_its_optimization_level() -> None:
    start = "import os, sys; from vgpu_daemon.kernel.own_process import *; os.execv(sys.executable, interpreter() + sys.argv[1:])"
    command = [sys.executable, "-OO", "-c", start, "-ISc", "import sys; print(sys.flags.optimize)"]

    assert subprocess.check_output(command, text=True) == "2\n"


_ANNOTATED = """
import dataclasses, functools, typing

@dataclasses.dataclass
class Share:
    memory: int

    @property
    def half(self) -> int:
        return self.memory // 2

async def plain[T](first: T, /, second: int = 2, *others: int, last: str = "x", **more: int) -> None: ...

@functools.singledispatch
def describe(value: object) -> str:
    return "other"

@describe.register
def _(value: int) -> str:
    return "number"

print(plain.__annotate__, Share.half.fget.__annotate__, plain.__defaults__, plain.__kwdefaults__, plain.__code__.co_firstlineno)
print(typing.get_type_hints(Share), Share(8).half, describe(1))
"""


def test_byte_code_of_the_images_has_only_the_annotations_that_can_be_read(tmp_path: Path) -> None:
    (tmp_path / "annotated.py").write_text(_ANNOTATED)

    subprocess.run([sys.executable, "-OO", ROOT / "deploy/compile_packages.py", tmp_path], check=True)

    shown = subprocess.check_output([sys.executable, "-OO", "-c", "import annotated"], cwd=tmp_path, text=True)
    assert shown == "None None (2,) {'last': 'x'} 12\n{'memory': <class 'int'>} 4 number\n"


def test_no_service_reads_the_annotations_of_a_function() -> None:
    """The images remove them. The one exception reads those of dataclasses."""
    reads = re.compile(r"get_type_hints|__annotat|annotationlib|singledispatch|import inspect|from inspect")

    assert [path.relative_to(ROOT).as_posix() for path in _service_sources() if reads.search(path.read_text())] == [
        "shared/gpus/src/vgpu_gpus/setup/encoding.py"
    ]


def test_no_service_needs_docstrings_or_the_effect_of_an_assert() -> None:
    """The images remove both. An assert may only narrow a type. The Kubernetes client's `watch` parses docstrings."""
    needs = re.compile(
        r"__doc__|getdoc|kubernetes_asyncio.*\bwatch\b|^ *assert (?!isinstance\(|[\w.]+ is not None)", re.MULTILINE
    )
    sources = _service_sources()

    assert len(sources) > 100
    assert [path for path in sources if needs.search(path.read_text())] == []
