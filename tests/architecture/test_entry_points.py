"""Every module of the source is run by something, under its own name."""

import re
import subprocess
from functools import cache
from importlib import import_module
from pathlib import Path

from vgpu_kubectl.parser import cluster_parser

ROOT = Path(__file__).parents[2]
_MODULE = r"vgpu_[a-z_]+(\.[a-z0-9_]+)*"
_HOOKS = r"meta_path|path_hooks|MetaPathFinder|sys\.modules\[[^]]*\] *=[^=]|builtins\.__import__|^def __getattr__"


def test_every_module_is_reachable_from_a_script_an_image_or_a_manifest():
    assert _unreachable(_entry_points()) == set(), "delete each, or move it to the test kit"


def test_modules_of_a_service_that_nothing_starts_are_found():
    unreachable = _unreachable(_entry_points() - {"vgpu_controller"})

    assert {"vgpu_controller.__main__", "vgpu_controller.app"} < unreachable
    assert "vgpu_controller.release" not in unreachable  # a Job runs it


def test_no_package_installs_an_import_hook():
    """Neither a finder, an alias in `sys.modules`, a module's `__getattr__`, nor a file that Python runs when it starts."""
    slim_client = "shared/kube/src/vgpu_kube/http/slim_client.py"  # it registers a library's packages under their own names

    assert _grep(_HOOKS, "*/src/*.py", f":!{slim_client}") == set()
    assert _grep(_HOOKS, slim_client) == {"sys.modules[package] = "}
    assert _grep(".", "*.pth", "*sitecustomize.py", "*usercustomize.py") == set()


def _entry_points():
    scripts = _grep(rf'= "{_MODULE}:', "*pyproject.toml")
    commands = _grep(r"python.*-m.*", "deploy", "*Dockerfile", ":!*.md") | _grep("-m vgpu_demo", "Makefile")
    named = {match[0] for text in scripts | commands for match in re.finditer(_MODULE, text)}
    # The tests, the playground and the benchmarks run the simulator.
    imports = _grep(r"from vgpu_simulator\S* import [a-z_, ]*", "tests", "playground", "benchmarks")
    for _, package, _, *names in (text.replace(",", " ").split() for text in imports):
        named |= {package, *(f"{package}.{name}" for name in names)}
    return named | {command.get_default("module") for command in cluster_parser().get_default("commands").values()}


def _unreachable(entry_points):
    graph, pending, reached = _graph(), list(entry_points), set()
    while pending:
        module = pending.pop()
        if module in graph and module not in reached:
            reached.add(module)
            pending += [*graph[module], module.rpartition(".")[0], *([f"{module}.__main__"] if module in entry_points else [])]
    return graph.keys() - reached


@cache
def _graph():
    """Returns what each module imports, or names in a string in order to import or start it."""
    packages = {folder.name: folder for top in ("*/src", "*/*/src") for folder in ROOT.glob(f"{top}/vgpu_*")}
    imports = import_module("grimp").build_graph(*packages, cache_dir=None)  # not every Python has it
    graph = {}
    for package, folder in packages.items():
        for file in (file for file in folder.rglob("*.py") if "_gen" not in file.parts):
            module = ".".join((package, *file.relative_to(folder).with_suffix("").parts)).removesuffix(".__init__")
            text = file.read_text().replace('f"{__package__}', '"' + module.rpartition(".")[0])
            named = {match[1] for match in re.finditer(f'"({_MODULE})"', text)}
            named |= {f"{module.rpartition('.')[0]}.{name}" for name in re.findall(r'__file__\).with_name\("(\w+).py"', text)}
            graph[module] = imports.find_modules_directly_imported_by(module) | named | {f"{name}.__main__" for name in named}
    return graph


def _grep(pattern, *paths):
    search = ["git", "grep", "--untracked", "-hIoE", "-e", pattern, "--", *paths]
    found = subprocess.run(search, cwd=ROOT, capture_output=True, text=True, check=False)
    assert found.stderr == ""
    return set(found.stdout.splitlines())
