"""What is in the images."""

import json
import tarfile
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from vgpu_state import __version__

# Runs every import of our modules, also those that a function does when it is called.
# An import contract keeps the node services away from vgpu_kube.cel.
IMPORTS = """
import ast, pathlib
root = pathlib.Path("/opt/vgpu")
for path in root.glob("vgpu_*/**/*.py"):
    package = ".".join(path.parent.relative_to(root).parts)
    if package == "vgpu_kube.cel" and not (root / "vgpu_webhook").exists():
        continue
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import | ast.ImportFrom):
            exec(ast.unparse(node), {"__name__": f"{package}.{path.stem}", "__package__": package})
print(*sorted(path.name for path in root.glob("vgpu_*")))
"""


@pytest.mark.parametrize(
    ("service", "packages"),
    [
        ("device-plugin", "vgpu_daemon vgpu_device vgpu_gpus vgpu_kube vgpu_mps vgpu_proto vgpu_selftest vgpu_state"),
        ("dra-plugin", "vgpu_daemon vgpu_dra vgpu_gpu_setup vgpu_gpus vgpu_kube vgpu_proto vgpu_selftest vgpu_state"),
        ("monitor", "vgpu_daemon vgpu_gpus vgpu_kube vgpu_monitor vgpu_proto vgpu_state"),
        ("nri-plugin", "vgpu_daemon vgpu_nri vgpu_proto vgpu_state"),
        ("registry", "vgpu_daemon vgpu_proto vgpu_registry vgpu_state"),
        ("webhook", "vgpu_controller vgpu_daemon vgpu_kube vgpu_proto vgpu_state vgpu_webhook"),
    ],
)
def test_an_image_has_its_service_with_everything_that_it_imports_and_no_sibling(
    service: str, packages: str, docker: Callable[..., str]
) -> None:
    shown = docker("run", "--rm", "--network", "none", "--entrypoint", "python", f"vgpu-{service}:{__version__}", "-c", IMPORTS)

    assert shown == f"{packages}\n"


# Prints each file that pip installed and that is missing or differs from its wheel, then the number of distributions.
MODIFIED = """
import base64, csv, hashlib, pathlib
root = pathlib.Path("/opt/vgpu")
records = list(root.glob("*.dist-info/RECORD"))
for name, digest, _ in (row for record in records for row in csv.reader(record.read_text().splitlines())):
    path = root / name.removeprefix("../../")
    found = path.exists() and base64.urlsafe_b64encode(hashlib.sha256(path.read_bytes()).digest()).decode().rstrip("=")
    if digest and digest != f"sha256={found}":
        print(name)
print(len(records))
"""


@pytest.mark.parametrize("service", ["device-plugin", "dra-plugin", "monitor", "nri-plugin", "registry", "webhook"])
def test_an_image_has_its_dependencies_unmodified(service: str, docker: Callable[..., str]) -> None:
    shown = docker("run", "--rm", "--network", "none", "--entrypoint", "python", f"vgpu-{service}:{__version__}", "-c", MODIFIED)

    *modified, distributions = shown.splitlines()
    assert modified == []
    assert distributions != "0"


def test_a_process_is_closed_to_others_of_its_user_from_the_start(docker: Callable[..., str]) -> None:
    """Without capabilities, as in the DaemonSet: with CAP_DAC_OVERRIDE a user may read every file."""
    is_dumpable = "import ctypes; print(ctypes.CDLL(None).prctl(3) == 1)"

    command = ("run", "--rm", "--network", "none", "--cap-drop", "ALL", "--entrypoint", "python")
    assert [docker(*command, f"vgpu-{service}:{__version__}", "-c", is_dumpable) for service in ("dra-plugin", "registry")] == [
        "False\n"
    ] * 2


# Prints the standard modules of a service that lack the byte code of our build. The tests' base image has Debian's, which is
# based on file times. Docker Hub's has none.
UNCOMPILED = """
import importlib.util, pathlib, sys, sysconfig, vgpu_dra.app, kubernetes_asyncio
for module in list(sys.modules.values()):
    source = pathlib.Path(getattr(module, "__file__", None) or "")
    if source.suffix == ".py" and source.is_relative_to(sysconfig.get_path("stdlib")) and not source.is_symlink():
        cached = pathlib.Path(importlib.util.cache_from_source(source))
        expected = importlib.util.MAGIC_NUMBER + bytes([3, 0, 0, 0]) + importlib.util.source_hash(source.read_bytes())
        if not cached.exists() or not cached.read_bytes().startswith(expected):
            print(module.__name__)
print("checked")
"""


def test_an_image_has_byte_code_for_the_standard_library(docker: Callable[..., str]) -> None:
    shown = docker(
        "run", "--rm", "--network", "none", "--entrypoint", "python", f"vgpu-dra-plugin:{__version__}", "-c", UNCOMPILED
    )

    assert shown == "checked\n"


# Prints the optimization level, and how many byte code files are missing for it or are for another level.
LEVEL = """
import importlib.util, pathlib, sys
root = pathlib.Path("/opt/vgpu")
print(sys.flags.optimize, len({*map(importlib.util.cache_from_source, root.rglob("*.py"))} ^ {*map(str, root.rglob("*.pyc"))}))
"""


def test_images_have_byte_code_for_their_optimization_level(docker: Callable[..., str]) -> None:
    command = ("run", "--rm", "--network", "none", "--entrypoint", "python")

    shown = [docker(*command, f"vgpu-{name}:{__version__}", "-c", LEVEL) for name in ("dra-plugin", "webhook", "kubectl")]

    assert shown == ["2 0\n", "2 0\n", "0 0\n"]


def test_services_and_their_libraries_load_no_annotations_of_functions(docker: Callable[..., str]) -> None:
    program = "import aiohttp, vgpu_dra.app as app; print(aiohttp.ClientSession.close.__annotate__, app.main.__annotate__)"

    shown = docker("run", "--rm", "--network", "none", "--entrypoint", "python", f"vgpu-dra-plugin:{__version__}", "-c", program)

    assert shown == "None None\n"


# Prints how many CAs a default context has loaded, and whether OpenSSL's directory has the public ones under their hashes.
PUBLIC_CAS = """
import glob, ssl
hashed = glob.glob(ssl.get_default_verify_paths().capath + "/*.0")
print(ssl.create_default_context().cert_store_stats()["x509"], len(hashed) > 100)
"""


def test_public_cas_are_loaded_only_on_demand(docker: Callable[..., str]) -> None:
    shown = docker("run", "--rm", "--network", "none", "--entrypoint", "python", f"vgpu-webhook:{__version__}", "-c", PUBLIC_CAS)

    assert shown == "0 True\n"


def test_kubernetes_client_and_cel_are_each_in_one_layer_of_all_images() -> None:
    names: Counter[str] = Counter()
    with tarfile.open(Path(__file__).parents[2] / "build/images/images.tar") as archive:
        for path in {path for image in json.load(archive.extractfile("manifest.json")) for path in image["Layers"]}:
            with tarfile.open(fileobj=archive.extractfile(path)) as layer:
                names.update(layer.getnames())

    assert (names["opt/vgpu/kubernetes_asyncio"], names["opt/vgpu/cel_expr_python"]) == (1, 1)
