"""`kubectl vgpu bundle`: one archive for a support case, without secrets."""

import argparse
import io
import os
import tarfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain
from pathlib import Path

from vgpu_kubectl.commands.bundle.cleaning import without_tokens
from vgpu_kubectl.commands.bundle.contents import File, collect
from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.output.tables import new_table
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed

_CONTENTS_NOTE = (
    "It contains no Secrets, environment variables, commands, annotations or parameters of other drivers. It does contain "
    "logs, labels and the names of pods, nodes and images: review it before you share it."
)


def bundle(options: argparse.Namespace, api: Api) -> CommandResult:
    """Writes the archive, and lists what is in it.

    Raises:
        ApiFailed: the file cannot be written.
    """
    path = Path(options.file or time.strftime("vgpu-bundle-%Y%m%d-%H%M%S.tar.gz"))
    findings = doctor(options, api).encode("yaml").encode()
    sizes = {}
    try:
        with _new_archive(path) as archive:
            for name, text in chain([("doctor.yaml", findings)], collect(api.in_full(), options.node)):
                content = without_tokens(text)
                _add(archive, (f"{path.name.removesuffix('.tar.gz')}/{name}", content))
                sizes[name] = len(content)
    except OSError as fault:
        raise ApiFailed(f"cannot write {path}: {fault.strerror}; choose another file with --file") from fault
    table = new_table("BYTES", "FILE")
    for name, size in sizes.items():
        table.add_row(str(size), name)
    return CommandResult(document={"file": str(path), "contents": sizes}, shown=[table, "", f"Wrote {path}. {_CONTENTS_NOTE}"])


@contextmanager
def _new_archive(path: Path) -> Iterator[tarfile.TarFile]:
    """Creates an archive that only the user can read. It replaces no file, and removes an incomplete archive."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(fd, "wb") as file, tarfile.open(fileobj=file, mode="w:gz") as archive:
            yield archive
    except BaseException:
        path.unlink(missing_ok=True)
        raise


def _add(archive: tarfile.TarFile, file: File) -> None:
    name, content = file
    entry = tarfile.TarInfo(name)
    entry.size, entry.mtime = len(content), int(time.time())
    archive.addfile(entry, io.BytesIO(content))
