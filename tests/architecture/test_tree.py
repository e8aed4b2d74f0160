"""Rules of the tree that a machine can see."""

import ast
import re
import subprocess
import sys
from collections import Counter, defaultdict
from functools import cache
from graphlib import TopologicalSorter
from importlib import import_module
from itertools import accumulate
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
MAX_LINES = 400
MAX_MODULES = 16
VAGUE = {"utils.py", "util.py", "helpers.py", "helper.py", "common.py", "misc.py", "base.py"}


def files(*patterns: str, root: Path = ROOT) -> list[Path]:
    """Returns the files that `git add --all` would commit, so that no verdict depends on the index."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *patterns]
    return [root / name for name in subprocess.check_output(command, cwd=root, text=True).split("\0") if (root / name).is_file()]


@cache
def hand_written() -> tuple[Path, ...]:
    return tuple(p for p in files("*.py") if "_gen" not in p.parts)


@cache
def class_names(path: Path) -> tuple[str, ...]:
    return tuple(node.name for node in ast.parse(path.read_text()).body if isinstance(node, ast.ClassDef))


def test_rules_apply_to_untracked_files_but_not_to_ignored_ones(tmp_path: Path) -> None:
    for name in ("new.py", "ignored.py", ".gitignore"):
        (tmp_path / name).write_text("ignored.py\n")
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)

    assert files("*.py", root=tmp_path) == [tmp_path / "new.py"]


def test_modules_of_the_services_have_at_most_400_lines() -> None:
    sources = [p for p in hand_written() if "src" in p.parts or "support" in p.parts or "playground" in p.parts]

    long = {str(p.relative_to(ROOT)): n for p in sources if (n := len(p.read_text().splitlines())) > MAX_LINES}

    assert long == {}, "split each module by subject; see Modules in STYLE.md"


def test_no_module_has_a_name_that_says_nothing() -> None:
    assert [p for p in hand_written() if p.name in VAGUE] == [], "name each module after what it contains"


def test_no_folder_has_more_than_16_modules() -> None:
    """A reader finds a file by the names in its folder, and reads no more than so many."""
    modules = [p for p in hand_written() if {"src", "support"} & set(p.relative_to(ROOT).parts) and p.name != "__init__.py"]
    crowded = {str(folder.relative_to(ROOT)): n for folder, n in Counter(p.parent for p in modules).items() if n > MAX_MODULES}

    assert crowded == {}, "group related modules in a subfolder"


@pytest.mark.parametrize("service", ["vgpu_dra", "vgpu_nri", "vgpu_registry"])
def test_a_service_sees_no_two_classes_of_one_name(service: str) -> None:
    """Otherwise "go to definition" asks which one is meant, and so does the reader."""
    shared = ["vgpu_state", "vgpu_daemon", *(["vgpu_gpus", "vgpu_kube"] if service == "vgpu_dra" else [])]
    homes: dict[str, list[str]] = defaultdict(list)
    for path in hand_written():
        if "src" in path.parts and {service, *shared} & set(path.parts):
            for name in class_names(path):
                homes[name].append(str(path.relative_to(ROOT)))

    assert {name: where for name, where in homes.items() if len(where) > 1} == {}, "rename the newer class"


def test_every_module_says_what_it_is() -> None:
    silent = [str(p.relative_to(ROOT)) for p in hand_written() if p.stat().st_size and not p.read_text().startswith('"""')]

    assert silent == [], "start each module with a docstring that says what it owns"


def test_no_loop_header_hides_a_condition() -> None:
    suspects = [path for path in hand_written() if re.search(r"(?m)^ *(async )?for .*( if .*:|\($)", path.read_text())]
    loops = [
        f"{path.relative_to(ROOT)}:{node.lineno}"
        for path in suspects
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.For | ast.AsyncFor) and isinstance(node.iter, ast.IfExp)
    ]

    assert loops == [], "replace `for x in xs if condition else ():` with an `if`, an early return or a named value"


def test_no_lock_file_carries_an_address() -> None:
    locks = {str(path.relative_to(ROOT)): path.read_text() for path in files("*requirements.lock")}

    assert len(locks) == 10, "if you added or removed a lock file, update this count and `make lock`"
    invalid = {name for name, lock in locks.items() if "://" in lock or "--hash=sha256:" not in lock}
    assert invalid == set(), "regenerate these with `make lock`"


def test_import_contracts_hold() -> None:
    import_module("grimp")  # lint-imports needs it, and not every Python has it
    lint_imports = Path(sys.executable).with_name("lint-imports")

    result = subprocess.run([lint_imports], cwd=ROOT, capture_output=True, text=True, check=False)

    assert result.returncode == 0, result.stdout


def module_names() -> list[str]:
    """Every module of the distributions, by its import name."""
    relative = (str(p.relative_to(ROOT)).partition("/src/")[2] for p in hand_written() if "src" in p.relative_to(ROOT).parts)
    return sorted(r.removesuffix(".py").replace("/", ".") for r in relative if not r.endswith(("__init__.py", "__main__.py")))


def test_no_module_is_part_of_an_import_cycle() -> None:
    """Then each can be imported first. Importing a module also runs the `__init__.py` of its packages."""
    packages = {name.partition(".")[0] for name in module_names()}
    graph = import_module("grimp").build_graph(*packages, exclude_type_checking_imports=True, cache_dir=None)
    order: TopologicalSorter[str] = TopologicalSorter()
    for module in graph.modules:
        for imported in graph.find_modules_directly_imported_by(module):
            parents = accumulate(imported.split("."), "{}.{}".format)
            order.add(module, imported, *(parent for parent in parents if not f"{module}.".startswith(f"{parent}.")))

    assert set(module_names()) <= graph.modules
    order.prepare()  # raises CycleError with the modules of a cycle


def test_every_module_can_be_imported() -> None:
    program = f"import {', '.join(module_names())}"

    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)

    assert (result.returncode, result.stdout, result.stderr) == (0, "", "")


def test_no_module_or_package_is_private() -> None:
    """An underscore means private to its module. ruff's SLF001 checks attributes, and the next test checks imports."""
    parts = {part for path in hand_written() for part in path.relative_to(ROOT).parts}

    assert "vgpu_dra" in parts
    assert {part for part in parts if part.startswith("_")} == {"__init__.py", "__main__.py"}, "remove the underscore"


def test_no_source_module_imports_a_private_name() -> None:
    """ruff's PLC2701 allows such imports within one top-level package."""
    statement = re.compile(r"(?m)^ *(from [\w.]+ import (?:\((?:#.*|[^)#])*\)|.+))")  # parsing whole modules takes seconds
    imports = [
        (str(path.relative_to(ROOT)), alias.name)
        for path in hand_written()
        if not path.is_relative_to(ROOT / "tests")
        for node in ast.parse("\n".join(statement.findall(path.read_text()))).body
        for alias in node.names
    ]

    assert ("services/dra-plugin/src/vgpu_dra/__main__.py", "main") in imports
    private = [(path, name) for path, name in imports if name.startswith("_") and not name.startswith("__")]
    assert private == [], "make each name public, or move the code that uses it into its module"
