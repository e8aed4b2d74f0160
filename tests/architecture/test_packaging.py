"""The pyproject files agree with the code and with each other, and never send pip to an index for one of our names."""

import re
import sys
import tomllib
from importlib import import_module
from importlib.metadata import packages_distributions
from pathlib import Path
from urllib.parse import unquote

import pytest
from hatchling.metadata.core import ProjectMetadata
from hatchling.plugin.manager import PluginManager
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from vgpu_kube.cel.matching import _NO_WHEEL_SINCE
from vgpu_state import __version__
from vgpu_testkit.optional_libraries import LIBRARIES, find_missing

ROOT = Path(__file__).parents[2]
FOLDERS = [source.parent for top in ("services/*", "shared/*", "tools/*", "simulator") for source in ROOT.glob(f"{top}/src")]
WHOLE = ProjectMetadata(str(ROOT), PluginManager())
PARTS = [ProjectMetadata(str(folder), PluginManager()) for folder in sorted(FOLDERS)]
OURS = {project.name: Path(project.root) for project in (WHOLE, *PARTS)}


def requirements(project: ProjectMetadata) -> list[Requirement]:
    groups = (project.core.dependencies, *project.core.optional_dependencies.values())
    return [Requirement(text) for group in groups for text in group]


def packages(project: ProjectMetadata) -> set[Path]:
    return {Path(project.root, path) for path in project.hatch.build_targets["wheel"]["packages"]}


def locked_for(python: str, lock: str) -> set[str]:
    entries = map(Requirement, re.findall(r"^(\w.*) \\$", (ROOT / lock).read_text(), re.M))
    environment = {"python_version": python, "python_full_version": f"{python}.0"}
    return {entry.name for entry in entries if not entry.marker or entry.marker.evaluate(environment)}


def test_every_import_is_a_declared_dependency() -> None:
    homes = {package.name: part for part in PARTS for package in packages(part)}
    providers = {module: [name] for module, name in LIBRARIES.items()} | dict(packages_distributions())
    providers |= {package: [part.name] for package, part in homes.items()}
    grimp = import_module("grimp")
    graph = grimp.build_graph(*homes, include_external_packages=True, cache_dir=None)
    undeclared = set()
    for package, part in homes.items():
        declared = {part.name, *(requirement.name for requirement in requirements(part))}
        for module in (package, *graph.find_descendants(package)):
            imported = {name.partition(".")[0] for name in graph.find_modules_directly_imported_by(module)}
            for name in imported - sys.stdlib_module_names:
                if declared.isdisjoint(map(canonicalize_name, providers.get(name, ()))):
                    undeclared.add((part.name, name))

    assert undeclared == set()


def test_only_the_kubectl_plugin_is_installed_without_the_clients_and_it_imports_none() -> None:
    grimp = import_module("grimp")
    graph = grimp.build_graph("vgpu_kubectl", "vgpu_kube", "vgpu_state", include_external_packages=True, cache_dir=None)
    reached = {name.partition(".")[0] for name in graph.find_upstream_modules("vgpu_kubectl", as_package=True)}
    without = {
        part.name
        for part in PARTS
        for requirement in requirements(part)
        if requirement.name == "vgpu-kube" and not requirement.extras
    }

    assert without == {"kubectl-vgpu"}
    assert reached - sys.stdlib_module_names <= {
        "cel_expr_python",
        "prometheus_client",
        "rich",
        "vgpu_kube",
        "vgpu_state",
        "yaml",
    }


def test_root_distribution_is_the_sum_of_the_sub_projects() -> None:
    sources = {file.parent for folder in FOLDERS for file in folder.glob("src/*/__init__.py")}

    assert packages(WHOLE) == {package for part in PARTS for package in packages(part)} == sources
    assert WHOLE.core.scripts == {name: entry for part in PARTS for name, entry in part.core.scripts.items()}
    assert set(requirements(WHOLE)) == {
        requirement for part in PARTS for requirement in requirements(part) if requirement.name not in OURS
    }


@pytest.mark.parametrize("project", [WHOLE, *PARTS], ids=lambda project: project.name)
def test_dependency_is_ours_by_path_or_is_locked(project: ProjectMetadata) -> None:
    locked = dict(re.findall(r"^([\w.-]+)==(\S+)", (ROOT / "requirements.lock").read_text(), re.M))

    for requirement in requirements(project):
        if requirement.name in OURS:
            assert unquote(requirement.url) == unquote(OURS[requirement.name].as_uri())  # hatchling quotes only spaces
        else:
            assert locked[requirement.name] in requirement.specifier, requirement


@pytest.mark.parametrize(("python", "has_wheel"), [("3.14", True), ("3.15", False), ("3.16", False)])
def test_only_the_images_require_the_cel_library_where_it_has_no_wheel(python: str, has_wheel: bool) -> None:
    declared = [entry for project in (WHOLE, *PARTS) for entry in requirements(project) if entry.name == "cel-expr-python"]

    assert [entry.marker.evaluate({"python_version": python}) for entry in declared] == [has_wheel] * 3
    for lock in ("requirements.lock", "tools/kubectl-vgpu/requirements.lock"):
        assert ("cel-expr-python" in locked_for(python, lock)) is has_wheel
    assert (tuple(map(int, python.split("."))) < _NO_WHEEL_SINCE) is has_wheel
    assert "cel-expr-python" in locked_for(python, "services/webhook/requirements.lock")


def test_tests_are_left_out_only_for_a_library_that_the_lock_omits_on_this_python() -> None:
    missing = set(find_missing().values())

    assert set(LIBRARIES.values()) <= locked_for("3.14", "requirements.lock") - locked_for("3.16", "requirements.lock")
    assert missing & locked_for("{}.{}".format(*sys.version_info), "requirements.lock") == set()


def test_all_projects_read_the_one_version() -> None:
    assert [name for name, at in OURS.items() if "version" in tomllib.loads((at / "pyproject.toml").read_text())["project"]] == []
    assert {project.version for project in (WHOLE, *PARTS)} == {__version__}


def test_no_document_installs_one_of_our_names_from_an_index() -> None:
    text = "\n".join(page.read_text() for page in (*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")))
    arguments = " ".join(re.findall(r"(?:pip[3x]?|uv tool) install ([^`\n]+)", text)).split()

    assert "." in arguments
    assert [word for word in arguments if canonicalize_name(re.split(r"[=<>~\[]", word.strip("'\""))[0]) in OURS] == []
