"""Compiles the standard library of a base image: compile_stdlib.py ROOT_OF_THE_IMAGE OUTPUT_FOLDER

Docker Hub's Python images have no byte code, and our containers cannot write any. Each service would compile about 200 modules at
each start, and keep the fragmented heap. This runs on the builder's architecture, with the same version of Python and
the services' optimization level.
"""

import importlib.util
import py_compile
import sys
import sysconfig
from pathlib import Path

# Large, and never imported by a service. They stay usable without byte code.
_SKIPPED = {"idlelib", "pydoc_data", "site-packages", "test", "tkinter", "turtledemo"}


def main(root: Path, output: Path) -> None:
    library = root / sysconfig.get_path("stdlib").lstrip("/")
    if not library.is_dir():
        sys.exit(f"{library} is missing: BASE_IMAGE must have the same Python for each architecture")
    for source in library.rglob("*.py"):
        if source.is_symlink() or source.relative_to(library).parts[0] in _SKIPPED:
            continue
        name = source.relative_to(root)
        py_compile.compile(
            str(source),
            cfile=importlib.util.cache_from_source(str(output / name)),
            dfile=f"/{name}",
            doraise=True,
            # Checked, so that a derived image that updates Python does not run the old code.
            invalidation_mode=py_compile.PycInvalidationMode.CHECKED_HASH,
        )


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
