"""A crowded GPU, and the user who resizes the pod on it."""

import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from vgpu_kubectl.commands.resize import execution
from vgpu_kubectl.extensions import progress
from vgpu_kubectl.transport.api import Api
from vgpu_testkit.advice.resizing_user import User
from vgpu_testkit.kubectl.crowded_gpu import CrowdedGpu
from vgpu_testkit.kubectl.resizing import serving


@pytest.fixture
def gpu() -> CrowdedGpu:
    return CrowdedGpu()


@pytest.fixture
def user(gpu: CrowdedGpu, monkeypatch: pytest.MonkeyPatch) -> Iterator[User]:
    """Runs the commands in this process. The scheduler's first rejection is final."""
    monkeypatch.setattr(execution, "_USUAL_S", 0)
    monkeypatch.setattr(progress, "_UNSCHEDULABLE_S", 0)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    with (
        TemporaryDirectory() as folder,
        serving(gpu, Path(folder)),
        ThreadPoolExecutor(4) as threads,
        closing(Api(f"{folder}/api", threads, lambda: "default")) as api,
    ):
        yield User(gpu, api)
