"""Prints the wrapped functions for which a program would bypass the built-in library. `hook_check` starts it as a script.

    hook_child.py DRIVER LIBRARY FRONT

It prints one line: the number of answers of cuGetProcAddress that it compared, then the names. It never calls cuInit, so the
driver opens no device, and its kernel modules can be unloaded meanwhile.
"""

import ctypes
import os
import re
import resource
import sys
from collections.abc import Iterator

_OLDEST_RUNTIME = 11030  # the first that finds its functions with cuGetProcAddress
_KNOWN_RUNTIME = 13000  # a runtime may be newer than the driver
_STREAM_FLAGS = (1, 2)  # CU_GET_PROC_ADDRESS_LEGACY_STREAM and CU_GET_PROC_ADDRESS_PER_THREAD_DEFAULT_STREAM
_RESOLVERS = ("cuGetProcAddress", "cuGetProcAddress_v2")


def main(driver_path: str, library_path: str, front_path: str) -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    # The front finds both by their SONAMEs, because they are loaded already.
    driver, library, front = map(ctypes.CDLL, (driver_path, library_path, front_path))
    with open(library_path, "rb") as file:
        names = {name.decode() for name in re.findall(rb"(cu[A-Z]\w+)\0", file.read())}
    hooks = {name: _address(library, name) for name in names if hasattr(library, name) and hasattr(driver, name)}
    answers = list(_answers(front, driver, {name.partition("_")[0] for name in hooks}))
    missed = {name for name, hook in hooks.items() if _address(front, name) != hook}
    missed |= {name for name, address in answers if address not in hooks.values()}
    os.write(1, f"\ncompared {len(answers)} {' '.join(sorted(missed))}\n".encode())


def _address(library: ctypes.CDLL, name: str) -> int | None:
    return ctypes.cast(library[name], ctypes.c_void_p).value


def _answers(front: ctypes.CDLL, driver: ctypes.CDLL, names: set[str]) -> Iterator[tuple[str, int]]:
    """Yields each name with each address that a CUDA runtime gets for it, from the oldest runtime to the newest."""
    newest = ctypes.c_int()
    driver.cuDriverGetVersion(ctypes.byref(newest))
    versions = [version for version in range(_OLDEST_RUNTIME, max(newest.value, _KNOWN_RUNTIME) + 1, 10) if version % 1000 < 100]
    for resolve in (front[resolver] for resolver in _RESOLVERS if hasattr(driver, resolver)):
        for name, version, flags in ((name, version, flags) for name in names for version in versions for flags in _STREAM_FLAGS):
            address = ctypes.c_void_p()
            if resolve(name.encode(), ctypes.byref(address), version, ctypes.c_uint64(flags), None) == 0 and address.value:
                yield name, address.value


if __name__ == "__main__":
    main(*sys.argv[1:])
