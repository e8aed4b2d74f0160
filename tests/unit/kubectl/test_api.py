"""How `kubectl vgpu` reads the API server: through the user's own kubectl, which no other user can reach."""

import json
import os
import select
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

import pytest

from vgpu_daemon.kernel import syscalls
from vgpu_kubectl.transport.api import Api, open_api
from vgpu_kubectl.transport.errors import ApiFailed, NotFound
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.kubectl import program

MANY = [{"metadata": {"namespace": "default" if number % 2 else "other", "name": f"pod-{number}"}} for number in range(1201)]
WAITS = """
import sys
from vgpu_kubectl.transport.api import open_api
with open_api(program=sys.argv[1]) as api:
    print(api.namespace, flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def cluster(tmp_path: Path) -> Callable[..., AbstractContextManager[Api]]:
    program.install(tmp_path)

    @contextmanager
    def open_with(*flags: str, **documents: Any) -> Iterator[Api]:
        (tmp_path / program.DOCUMENTS).write_text(json.dumps({"objects": {}, **documents}))
        with open_api(flags, program=str(tmp_path / "kubectl")) as api:
            yield api

    return open_with


@pytest.mark.parametrize("expires", [False, True])
def test_a_long_list_is_read_in_pages_also_if_it_changes_meanwhile(cluster: Any, expires: bool) -> None:
    with cluster(objects={"pods": MANY}, expires=expires) as api:
        assert [pod["metadata"]["name"] for pod in api.list_everywhere("pods")] == [f"pod-{number}" for number in range(1201)]
        assert api.hidden == set()


def test_request_to_an_overloaded_server_is_retried(cluster: Any) -> None:
    with cluster(objects={"pods": MANY}, busy=2) as api:
        assert len(list(api.list_everywhere("pods"))) == 1201


def test_who_may_not_see_all_gets_what_is_in_their_namespace(cluster: Any) -> None:
    with cluster(objects={"pods": MANY}, hidden=["pods"], namespace="default") as api:
        assert len(list(api.list_everywhere("pods"))) == 600
        assert list(api.list_everywhere("nodes")) == []
        assert api.hidden == {"nodes", "pods"}


def test_errors_include_the_servers_message(cluster: Any) -> None:
    rejected = {"kind": "Status", "code": 500, "reason": "InternalError", "message": "etcdserver: request timed out"}
    with cluster(objects={"pods": []}, answers={"/api/v1/nodes/a": rejected, "/version": "nonsense"}) as api:
        with pytest.raises(NotFound, match='pods "nobody" not found'):
            api.get_mine("pods", "nobody")
        with pytest.raises(ApiFailed, match="etcdserver: request timed out"):
            api.get("/api/v1/nodes/a")
        with pytest.raises(ApiFailed, match="not from a Kubernetes API server"):
            api.get("/version")


def test_an_error_of_kubectl_itself_is_told(cluster: Any) -> None:
    with pytest.raises(ApiFailed, match=r'^context "unknown" does not exist$'), cluster("--context=unknown"):
        pass
    with pytest.raises(ApiFailed, match="there is no kubectl-x on your PATH; install it"), open_api(program="kubectl-x"):
        pass


def test_kubectl_and_its_socket_end_with_us_even_if_we_are_killed(tmp_path: Path, short_dir: Path) -> None:
    program.install(tmp_path)
    (tmp_path / program.DOCUMENTS).write_text(json.dumps({"objects": {}, "namespace": "mine"}))
    command = [sys.executable, "-c", WAITS, str(tmp_path / "kubectl")]
    environment = {**os.environ, "TMPDIR": str(short_dir)}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=environment) as process:
        assert process.stdout
        assert process.stdout.readline() == "mine\n"
        ends = [syscalls.pidfd_open(pid) for pid in _running(tmp_path)]
        assert [folder.stat().st_mode & 0o777 for folder in short_dir.iterdir()] == [0o700]
        process.kill()

    assert len(ends) == 3  # this program, the shell that waits for its end, and kubectl
    for end in ends:
        assert select.select([end], [], [], PATIENCE_S)[0]
        os.close(end)
    assert list(short_dir.iterdir()) == []


def _running(folder: Path) -> list[int]:
    """The processes that run a program of this folder."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if str(folder) in (process / "cmdline").read_text():
                found.append(int(process.name))
        except OSError:
            continue
    return found
