"""Starts the one-file program, on any Python that a user may have.

Python would compile such a file anew at each start, which takes longer than most commands. So the first start unpacks it into a
folder of the user's caches, and the next ones begin there. Each version has its own, so that several can be used at once.
"""

import hashlib
import os
import shutil
import sys
import tempfile
import zipfile

if sys.version_info < (3, 11):  # noqa: UP036 - this file is for older ones too
    sys.exit(f"kubectl vgpu needs Python 3.11 or newer; python3 on your PATH is {sys.version.split()[0]}")


def unpacked(program: str) -> str:
    """The folder with what is in the program. The program itself if it cannot be unpacked."""
    home = os.path.expanduser("~")
    caches = os.path.join(home, ".cache", "kubectl-vgpu")
    with open(program, "rb") as file:
        file.seek(max(os.path.getsize(program) - (1 << 20), 0))  # the end of a ZIP file has the checksums of all its members
        folder = os.path.join(caches, hashlib.file_digest(file, "sha256").hexdigest()[:16])
    try:
        if os.stat(home).st_uid != os.geteuid():  # as with sudo: its owner could change what root runs
            return program
        with zipfile.ZipFile(program) as archive:
            if not is_complete(folder, archive):
                os.makedirs(caches, mode=0o700, exist_ok=True)
                shutil.rmtree(folder, ignore_errors=True)
                with tempfile.TemporaryDirectory(dir=caches) as begun:
                    archive.extractall(os.path.join(begun, "files"))
                    os.rename(os.path.join(begun, "files"), folder)
        return folder
    except OSError:
        return program


def is_complete(folder: str, archive: zipfile.ZipFile) -> bool:
    """Whether the folder has all files. Somebody may have cleaned up, or the power may have failed."""
    files = [one for one in archive.infolist() if not one.is_dir()]
    try:
        return all(os.path.getsize(os.path.join(folder, one.filename)) == one.file_size for one in files)
    except OSError:
        return False


sys.path[0] = unpacked(sys.path[0])

from vgpu_kubectl.app import main  # noqa: E402 - it is found only now

main()
