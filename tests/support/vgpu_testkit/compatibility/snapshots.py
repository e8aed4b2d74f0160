"""A node's stored files as one YAML document. Unlike a directory in git, it keeps modes, sockets and empty directories."""

import os
import stat
import zlib
from collections.abc import Iterable
from pathlib import Path

import yaml

from vgpu_testkit.compatibility.commits import REPOSITORY

STORED = REPOSITORY / "tests/compatibility/stored"
_ROOT = "$NODE"  # replaces the node's temporary directory in the host paths of CDI specs


def encode_snapshot(root: Path, paths: Iterable[Path]) -> str:
    """The entries at `paths`, by their path relative to `root`."""
    dumper = type("BlockDumper", (yaml.SafeDumper,), {})
    yaml.add_representer(str, _represent_text, dumper)
    return yaml.dump({str(path.relative_to(root)): _entry(path, root) for path in paths}, Dumper=dumper)


def restore(commit: str, root: Path) -> None:
    """Recreates below `root` what the commit stored."""
    for name, entry in yaml.load((STORED / f"{commit}.yaml").read_text(), yaml.CSafeLoader).items():
        path, mode = root / name, int(entry["mode"], 8)
        path.parent.mkdir(parents=True, exist_ok=True)
        if stat.S_ISDIR(mode):
            path.mkdir(exist_ok=True)
        elif stat.S_ISSOCK(mode):
            os.mknod(path, mode)
        elif stat.S_ISCHR(mode):
            path.touch()  # only root can create device nodes
        elif "zlib" in entry:
            path.write_bytes(zlib.decompress(entry["zlib"]))
        else:
            path.write_bytes(entry["text"].replace(_ROOT, str(root)).encode())
        path.chmod(stat.S_IMODE(mode))


def _entry(path: Path, root: Path) -> dict[str, str | bytes]:
    entry: dict[str, str | bytes] = {"mode": f"{path.lstat().st_mode:o}"}
    if not path.is_file():
        return entry
    raw = path.read_bytes()
    if raw.isascii() and b"\0" not in raw:
        return entry | {"text": raw.decode().replace(str(root), _ROOT)}
    return entry | {"zlib": zlib.compress(raw)}


def _represent_text(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style="|" if "\n" in text else None)
