"""Unused memory is returned, and long-lived objects are not collected again. Each test needs a process of its own."""

import subprocess
import sys

_GIVES_BACK = """
import ctypes
from pathlib import Path
from vgpu_daemon import memory

libc = ctypes.CDLL(None)
libc.malloc.restype = libc.memset.restype = ctypes.c_void_p
libc.malloc.argtypes = [ctypes.c_size_t]
libc.memset.argtypes = [ctypes.c_void_p, ctypes.c_int, ctypes.c_size_t]
libc.free.argtypes = [ctypes.c_void_p]

def resident_mib():
    return int(Path("/proc/self/statm").read_text().split()[1]) // 256

blocks = [libc.memset(libc.malloc(65536), 1, 65536) for _ in range(1024)]
last = libc.malloc(65536)  # without it the heap would end where the blocks did
full = resident_mib()
for block in blocks:
    libc.free(block)
freed = resident_mib()
memory.trim_heap()
print(full - freed, full - resident_mib())
"""

_KEEPS = """
import gc
import weakref
from vgpu_daemon import memory

class Node: pass

lives, lost = Node(), Node()
lost.itself = lost
ghost = weakref.ref(lost)
del lost
memory.freeze_heap()
print(ghost() is None, any(o is lives for o in gc.get_objects()), gc.get_freeze_count() > 1000)
"""

_STARTS_FAST = """
import gc
gc.disable()
from vgpu_daemon import memory
memory.freeze_heap()
print(gc.isenabled(), gc.get_freeze_count() > 1000)
"""

_REFILLS = """
import gc
import weakref
from vgpu_daemon import memory

class Node: pass

cached = Node()
cached.itself = cached
memory.freeze_caches()
print(any(found is cached for found in gc.get_objects()))
ghost = weakref.ref(cached)
del cached
memory.freeze_caches()
print(ghost() is None)
"""


def _printed(program: str) -> str:
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=30).stdout


def test_freed_pages_between_others_are_given_back() -> None:
    kept, given_back = map(int, _printed(_GIVES_BACK).split())

    assert kept <= 1
    assert given_back >= 60  # of 64 MiB


def test_what_lives_is_not_walked_again_and_what_is_lost_is_freed_first() -> None:
    assert _printed(_KEEPS) == "True False True\n"


def test_a_process_that_starts_without_collections_has_them_later() -> None:
    assert _printed(_STARTS_FAST) == "True True\n"


def test_caches_are_not_collected_again_until_they_are_replaced() -> None:
    assert _printed(_REFILLS) == "False\nTrue\n"
