"""`docker compose up` on a GPU host that never had this project: our images tell the story of `make demo`."""

import os
import signal
from collections.abc import Callable
from dataclasses import dataclass, fields, replace
from pathlib import Path

import pytest

from vgpu_demo.performance import perform
from vgpu_demo.report import Report
from vgpu_demo.runtimes import open_stage
from vgpu_simulator.node.daemons import Daemon, StackPaths, make_stack
from vgpu_simulator.node.folders import Node
from vgpu_testkit.containerd.vgpu_node import until

Docker = Callable[..., str]


@dataclass(kw_only=True)
class Composed(Daemon):
    """A service in its container."""

    docker: Docker

    def state(self, field: str) -> str:
        return self.docker("inspect", "--format", f"{{{{.State.{field}}}}}", f"vgpu-manager-{self.name}-1").strip()

    async def ready(self, *, path: str = "/readyz", timeout_s: float = 20.0) -> None:
        async def answers() -> bool:
            return (await self.answer(path))[0] == 200

        await until(answers, f"{self.name} is ready", timeout_s=timeout_s)

    def kill(self) -> None:
        pid = int(self.state("Pid"))
        assert pid != 0, f"{self.name} is not running"
        os.kill(pid, signal.SIGKILL)


class Compose:
    """Starts the services, and starts them again when they end. The demo has a `Supervisor` of its own for this."""

    def __init__(self, docker: Docker, services: tuple[Composed, ...]) -> None:
        self._docker = docker
        self._services = services

    async def __aenter__(self) -> None:
        self._docker("compose", "up", "--detach", "--no-build")

    async def __aexit__(self, *_: object) -> None:
        print(self._docker("compose", "logs"))
        self._docker("compose", "down")

    @property
    def restarts(self) -> dict[str, str]:
        """When each service was started last. This grows with each restart."""
        return {service.name: service.state("StartedAt") for service in self._services}

    def keep_away(self, service: Composed) -> None:
        self._docker("compose", "kill", service.name)

    def let_return(self, service: Composed) -> None:
        self._docker("compose", "start", service.name)


@pytest.fixture
def stage_dir(host: Node, short_dir: Path) -> Path:
    """A directory for the demo's containerd, whose NRI socket is where the host has it."""
    (short_dir / "ctd/nri").mkdir(parents=True)
    Path("/run/nri").symlink_to(short_dir / "ctd/nri")
    return short_dir


async def test_the_story_of_the_demo_holds_with_the_images(host: Node, docker: Docker, native: Path, stage_dir: Path) -> None:
    claims = Path("/etc/vgpu-claims")
    async with open_stage("containerd-2", stage_dir, host, native) as stage:
        stack = make_stack(host, StackPaths(claims=claims, nri_socket=stage.nri_socket))
        services = tuple(
            Composed(docker=docker, **{field.name: getattr(daemon, field.name) for field in fields(daemon)})
            for daemon in stack.daemons
        )
        stack = replace(stack, dra=services[0], nri=services[1], registry=services[2])
        last = await perform(Report(), stage=stage, stack=stack, supervisor=Compose(docker, services), claims=claims)

    assert last.startswith("demo ok: 5 containers, runtime containerd 2.")
