"""The syntax trees of the product, for names that no parser or registry lists."""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from vgpu_state import driver

ROOT = Path(driver.__file__).parents[4]
"""The checkout from which the product is imported."""


@cache
def modules() -> dict[str, str]:
    """The source of each hand-written module, by its import name."""
    folders = [folder for top in ("services", "shared", "tools") for folder in ROOT.glob(f"{top}/*/src")]
    files = [(folder, file) for folder in folders for file in folder.rglob("*.py") if "_gen" not in file.parts]
    return {".".join(file.relative_to(folder).with_suffix("").parts): file.read_text() for folder, file in files}


def nodes(*words: str) -> Iterator[tuple[str, ast.AST]]:
    """Each node, with its module's name, of the modules that contain one of the words."""
    for module, text in modules().items():
        if any(word in text for word in words):
            yield from ((module, node) for node in ast.walk(ast.parse(text)))
