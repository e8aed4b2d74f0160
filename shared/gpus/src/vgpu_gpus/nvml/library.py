"""Loads libnvidia-ml.so.1 for all threads of a process, and reloads it after the driver was replaced.

nvidia-ml-py keeps the library and its functions in global variables. Only this module changes them. Only the locks pin its
version, so `pip install .` takes the newest.

A library is never unloaded, because a thread may hang in it forever. It is loaded by its resolved path: a driver of another
version has another path. After a reload of the same version the loaded code still fits, and a new session is enough.
"""

import ctypes
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pynvml
import structlog

from vgpu_gpus.driver_files import find_nvml, why_no_driver
from vgpu_gpus.readings import DriverUnusable
from vgpu_state.errors import NotReady
from vgpu_state.objects.driver_faults import DriverFault

_log = structlog.get_logger()

# A borrower's call takes about 0.5 s. One that takes much longer hangs.
_RETURN_S = 2.0
# The driver that the session was opened with is gone. After a driver was unloaded, calls answer "Unknown Error".
_ENDED = frozenset(
    {
        pynvml.NVML_ERROR_UNINITIALIZED,
        pynvml.NVML_ERROR_DRIVER_NOT_LOADED,
        pynvml.NVML_ERROR_LIB_RM_VERSION_MISMATCH,
        pynvml.NVML_ERROR_UNKNOWN,
    }
)
# The GPU or its driver lacks the feature. DEPRECATED does not show that: a GPU could be in MIG mode all the same.
_UNSUPPORTED = frozenset({pynvml.NVML_ERROR_NOT_SUPPORTED, pynvml.NVML_ERROR_FUNCTION_NOT_FOUND, pynvml.NVML_ERROR_NO_DATA})
# The driver lacks the call, and may have its successor. A missing function is in both sets, because the driver can be old or new.
_REMOVED = frozenset({pynvml.NVML_ERROR_FUNCTION_NOT_FOUND, pynvml.NVML_ERROR_DEPRECATED})
_UNAVAILABLE = _UNSUPPORTED | _REMOVED | {pynvml.NVML_ERROR_NO_PERMISSION}
# UNKNOWN is absent: a single query may fail with it on a working GPU. A broken GPU also fails the required calls.
_LOST = (_ENDED - {pynvml.NVML_ERROR_UNKNOWN}) | {
    pynvml.NVML_ERROR_GPU_IS_LOST,
    pynvml.NVML_ERROR_RESET_REQUIRED,
    pynvml.NVML_ERROR_CORRUPTED_INFOROM,
}


def ends_session(error: pynvml.NVMLError) -> bool:
    """Whether the error invalidates the NVML session, so that only a new one can succeed."""
    return error.value in _ENDED


def is_lost(error: pynvml.NVMLError) -> bool:
    """Whether the error reports that the GPU or the driver is unusable, whichever call returned it."""
    return error.value in _LOST


def not_ready(error: pynvml.NVMLError) -> NotReady:
    """Translates an error that concerns all GPUs."""
    if error.value == pynvml.NVML_ERROR_LIB_RM_VERSION_MISMATCH:
        return DriverUnusable(DriverFault.MISMATCH, f"NVML error: {str(error).rstrip('.')}; {DriverFault.MISMATCH.message}")
    return NotReady(f"NVML error: {error}")


def is_unavailable(error: pynvml.NVMLError) -> bool:
    """Whether a working GPU returns this error permanently, because of its model, its driver or our privileges."""
    return error.value in _UNAVAILABLE


def query_optional[T](ask: Callable[[], T]) -> T | None:
    """Runs an optional NVML query. Returns None for any error that does not mean a lost GPU or driver.

    Raises:
        NVMLError: the GPU or the driver is lost.
    """
    try:
        return ask()
    except pynvml.NVMLError as exc:
        if is_lost(exc):
            raise
        return None


def query_deprecated[T](ask: Callable[[], T], *, successor: Callable[[], T]) -> T | None:
    """Runs an optional query that NVML has deprecated, or its successor if the driver has removed it.

    The deprecated one comes first, because older drivers lack the successor.

    Raises:
        NVMLError: the GPU or the driver is lost.
    """

    def query_either() -> T:
        try:
            return ask()
        except pynvml.NVMLError as exc:
            if exc.value not in _REMOVED:
                raise
        return successor()

    return query_optional(query_either)


def query_if_supported[T](ask: Callable[[], T]) -> T | None:
    """Runs an NVML query. Returns None if this GPU or driver does not support it, and raises any other error."""
    try:
        return ask()
    except pynvml.NVMLError as exc:
        if exc.value in _UNSUPPORTED:
            return None
        raise


def text(value: str | bytes) -> str:
    """Returns a str for a value of nvidia-ml-py, which can be str or bytes."""
    return value.decode(errors="replace") if isinstance(value, bytes) else value


class NvmlLibrary:
    """The NVML library under `driver_root`. One thread opens and closes the session, others may borrow it."""

    def __init__(self, driver_root: Path) -> None:
        self._driver_root = driver_root
        self._path: Path | None = None
        self._file: tuple[int, int] | None = None  # of the open session
        self._abandoned: dict[int, ctypes.CDLL] = {}  # by session
        self._is_open = False
        self._session = 0
        self._borrowers: Counter[int] = Counter()  # by session
        self._changed = threading.Condition()
        self._constants: dict[tuple[object, str], Any] = {}  # of the open session, by query and GPU

    @property
    def path(self) -> Path | None:
        """The loaded library. None until a session was opened."""
        return self._path

    @property
    def session(self) -> int:
        """The number of the latest session."""
        return self._session

    def read_once[T](self, query: Callable[..., T], *arguments: object, gpu: str = "") -> T:
        """Runs a query whose result cannot change within a session, until it has succeeded. `gpu` is the UUID of its subject."""
        constants = self._constants  # another thread may open a new session meanwhile
        if (query, gpu) not in constants:
            constants[query, gpu] = query(*arguments)
        result: T = constants[query, gpu]
        return result

    def open(self) -> None:
        """Opens a session. Does nothing when one is open, unless the library's file was removed or replaced since.

        That happens when a driver container restarts or a driver is upgraded. The session is closed then, because its open
        device nodes keep the kernel modules from being unloaded.

        Raises:
            NotReady: there is no library, or it cannot be loaded.
            NVMLError: the library finds no driver, or one of another version.
        """
        if self._is_open and self._file is not None and _identity(self._path) == self._file:
            return
        self.close()
        self._load()
        pynvml.nvmlInit()
        with self._changed:
            self._session += 1
            self._constants = {}
            self._is_open = True

    def close(self) -> None:
        """Closes the session once its borrowers' calls have returned. If one hangs, that borrower closes it when it returns."""
        with self._changed:
            if not self._is_open:
                return
            self._is_open = False
            is_free = self._changed.wait_for(lambda: not self._borrowers[self._session], timeout=_RETURN_S)
            if not is_free:
                self._abandoned[self._session] = pynvml.nvmlLib
        if not is_free:
            _log.warning("NVML session abandoned", reason="a call in it has not returned", library=str(self._path))
            return
        try:
            pynvml.nvmlShutdown()
        except pynvml.NVMLError as exc:
            _log.info("NVML session not shut down", reason=str(exc), library=str(self._path))

    @contextmanager
    def borrowed(self) -> Iterator[int]:
        """Keeps the session open during the block, and yields its number. Objects of another session are invalid.

        Raises:
            NotReady: no session is open.
        """
        with self._changed:
            if not self._is_open:
                raise NotReady("NVML is not initialized")
            session = self._session
            self._borrowers[session] += 1
        try:
            yield session
        finally:
            with self._changed:
                self._borrowers[session] -= 1
                self._changed.notify_all()
                abandoned = None if self._borrowers[session] else self._abandoned.pop(session, None)
            if abandoned is not None:
                # pynvml may have another library by now. NVML counts its initializations, so a newer session stays open.
                abandoned.nvmlShutdown()

    def check_open(self, session: int) -> None:
        """Checks that the session is still open, so that its objects may be used.

        Raises:
            NotReady: the session was abandoned, because its borrower took too long.
        """
        with self._changed:
            if not self._is_open or session != self._session:
                raise NotReady("the NVML session is closed")

    def _load(self) -> None:
        link = find_nvml(self._driver_root)
        if link is None:
            raise DriverUnusable(DriverFault.MISSING, why_no_driver(self._driver_root))
        path = link.resolve()
        self._file = _identity(path)
        if path == self._path:
            return
        try:
            library = ctypes.CDLL(str(path))
        except OSError as exc:
            raise NotReady(f"cannot load {link}: {exc}") from exc
        pynvml.nvmlLib = library
        pynvml._nvmlGetFunctionPointer_cache.clear()  # noqa: SLF001
        if self._path is not None:
            _log.info("NVML library replaced", library=str(path), before=str(self._path))
        self._path = path


def _identity(path: Path | None) -> tuple[int, int] | None:
    """The device and inode of a file. None if it is gone."""
    try:
        status = None if path is None else path.stat()
    except OSError:
        return None
    return None if status is None else (status.st_dev, status.st_ino)
