"""Starts the one-file program, on any Python that a user may have.

Python would compile a ZIP file's modules again at each start, which takes longer than most commands. So the first start unpacks
it into the user's cache directory, and later starts import from there. Each version has its own folder, so that several can run
at the same time.
"""

import contextlib
import hashlib
import os
import re
import shutil
import sys
import tempfile
import zipfile

RESTARTED = "_KUBECTL_VGPU_RESTARTED"


def preferred_minors(program: str) -> "list[int]":
    """Returns the minor versions of Python 3 that can run the program. First comes the one that its CEL library was built for."""
    with contextlib.suppress(OSError, zipfile.BadZipFile), zipfile.ZipFile(program) as archive:
        built = re.search(r"\.cpython-3(\d+)", " ".join(archive.namelist()))
        if built:  # RHEL 8's Python 3.6 has no assignment expressions
            return [int(built[1]), *range(14, 30)]
    return list(range(14, 30))


if sys.platform in ("win32", "cygwin", "msys"):  # as in vgpu_kubectl.app, which an older Python cannot import
    sys.exit("kubectl vgpu: Windows is not supported; install kubectl and this plugin in WSL: docs/use/kubectl-vgpu.md")
if sys.version_info < (3, 14):
    # Many systems have a newer Python beside their python3. The variable ends a loop of mislabelled programs.
    newer = next(filter(None, (shutil.which(f"python3.{minor}") for minor in preferred_minors(sys.path[0]))), None)
    if newer and not os.environ.get(RESTARTED):
        os.environ[RESTARTED] = "1"
        with contextlib.suppress(OSError):
            os.execv(newer, [newer, sys.path[0], *sys.argv[1:]])
    sys.exit(
        f"kubectl vgpu needs Python 3.14 or newer, but {sys.executable} is {sys.version.split()[0]}; install python3.14 or a "
        f"later one on your PATH, beside it, or run: /path/to/python3.14 {sys.path[0]}"
    )
os.environ.pop(RESTARTED, None)


def unpacked(program: str) -> str:
    """Returns the folder with the program's unpacked files, or the program itself if it cannot be unpacked."""
    home = os.path.expanduser("~")
    caches = os.path.join(home, ".cache", "kubectl-vgpu")
    with open(program, "rb") as file:
        file.seek(max(os.path.getsize(program) - (1 << 20), 0))  # the end of a ZIP file has the checksums of all its members
        folder = os.path.join(caches, hashlib.file_digest(file, "sha256").hexdigest()[:16])
    try:
        if not is_private(home):
            return program
        for parent in (os.path.dirname(caches), caches):
            os.makedirs(parent, mode=0o700, exist_ok=True)
            if not is_private(parent):
                return program
        with zipfile.ZipFile(program) as archive:
            if not is_complete(folder, archive):
                unpack(archive, folder)
        return folder
    except OSError:
        return program


def is_private(folder: str) -> bool:
    """Returns whether no other user can replace the code in it, as they could with sudo or HOME=/tmp."""
    status = os.stat(folder)
    writable_by_others = 0o002 if status.st_gid == os.getegid() else 0o022  # umask 002 goes with a group for each user
    return status.st_uid == os.geteuid() and not status.st_mode & writable_by_others


def unpack(archive: zipfile.ZipFile, folder: str) -> None:
    """Unpacks the archive atomically. It keeps a folder that a concurrent start has completed, because that process uses it."""
    with tempfile.TemporaryDirectory(dir=os.path.dirname(folder)) as staging:
        files = os.path.join(staging, "files")
        archive.extractall(files)
        try:
            os.rename(files, folder)
        except OSError:
            if not is_complete(folder, archive):
                shutil.rmtree(folder)
                os.rename(files, folder)


def is_complete(folder: str, archive: zipfile.ZipFile) -> bool:
    """Returns whether the folder has all files. A cache cleaner or a power failure may have removed or truncated some."""
    files = [member for member in archive.infolist() if not member.is_dir()]
    try:
        return all(os.path.getsize(os.path.join(folder, member.filename)) == member.file_size for member in files)
    except OSError:
        return False


sys.path[0] = unpacked(sys.path[0])

from vgpu_kubectl.app import main  # noqa: E402 - it is found only now

main()
