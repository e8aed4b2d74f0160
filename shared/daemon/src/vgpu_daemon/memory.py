"""Keeps the memory and the garbage collections of a long-running process small."""

import ctypes
import gc


def freeze_heap() -> None:
    """Collects garbage once, then excludes all objects that exist now from later collections.

    Call it at the end of a start: imports leave a hundred thousand objects that live as long as the process, and each full
    collection would visit them all while every call waits. Do not call it later: garbage cycles among the excluded objects are
    never freed.

    A process that must start fast calls `gc.disable()` before its imports. Then this function skips the collection, because
    imports leave almost no garbage, and turns later ones on.
    """
    if gc.isenabled():
        gc.collect()
    gc.freeze()
    gc.enable()


def freeze_caches() -> None:
    """Excludes large caches from later collections, each of which would block the process for half a second on 1000 nodes.

    Call it whenever they have been filled again. It frees the garbage cycles among the objects that it has excluded before.
    """
    gc.unfreeze()
    gc.collect()
    gc.freeze()


def trim_heap() -> None:
    """Returns unused heap pages to the kernel. Takes half a millisecond.

    Call it after handling a message of megabytes. glibc returns only pages at the end of its heap by itself, and the freed parts
    of such a message lie between objects that are still in use.
    """
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)  # only glibc has it
    if trim is not None:
        trim(0)
