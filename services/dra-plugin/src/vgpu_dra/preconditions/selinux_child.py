"""A program that takes a tenant's SELinux label, and then maps files as the dynamic loader does. It imports nothing of ours.

    selinux_child.py ATTRIBUTE_FILE LABEL PROTECTION:PATH...

It reports by its exit status, because with the new label it may not be allowed to write to its parent.
"""

import ctypes
import errno
import mmap
import os
import sys

ALLOWED = 0
UNKNOWN_LABEL = 10  # the policy has no such label
LABEL_DENIED = 11
FILE_DENIED = 20  # plus the index of the file


def main(attribute_file: str, label: str, *files: str) -> int:
    """Switches to `label`, tries to map each file, and returns the exit status."""
    libc = ctypes.CDLL(None, use_errno=True)
    libc.mmap.restype = ctypes.c_long
    libc.mmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long)
    # Tenants get the files as bind mounts, so they need no access to the directories above.
    wanted = [(int(protection), *os.path.split(path)) for protection, path in (file.split(":", 1) for file in files)]
    directories = [os.open(directory, os.O_PATH) for _, directory, _ in wanted]
    try:
        os.write(os.open(attribute_file, os.O_WRONLY), label.encode())
    except OSError as exc:
        return UNKNOWN_LABEL if exc.errno == errno.EINVAL else LABEL_DENIED
    for index, (protection, _, name) in enumerate(wanted):
        if _is_denied(libc, directories[index], name, protection):
            return FILE_DENIED + index
    return ALLOWED


def _is_denied(libc: ctypes.CDLL, directory_fd: int, name: str, protection: int) -> bool:
    try:
        fd = os.open(name, os.O_RDWR if protection & mmap.PROT_WRITE else os.O_RDONLY, dir_fd=directory_fd)
    except OSError as exc:
        return exc.errno == errno.EACCES
    # Python's mmap rejects an empty file. A noexec mount gives EPERM, which says nothing about SELinux.
    return libc.mmap(None, 1, protection, mmap.MAP_PRIVATE, fd, 0) == -1 and ctypes.get_errno() == errno.EACCES


if __name__ == "__main__":
    os._exit(main(*sys.argv[1:]))  # the interpreter's cleanup could be denied too
