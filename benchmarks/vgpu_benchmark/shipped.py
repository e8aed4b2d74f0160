"""Makes our processes run here as they run in the images."""

from pathlib import Path

from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS


def shipped_environment(folder: Path) -> dict[str, str]:
    """The variables with which a process has what it has in an image. Puts a file into `folder`, which must not exist yet.

    The images lack `rich`. Here import-linter needs it, and structlog loads it wherever it finds it. That takes 3 MiB, and longer
    to start.
    """
    folder.mkdir()
    (folder / "rich.py").write_text('raise ImportError("the images have no rich")\n')
    return {"PYTHONPATH": str(folder), "MALLOC_ARENA_MAX": "2", **SERVICE_OPTIONS}
