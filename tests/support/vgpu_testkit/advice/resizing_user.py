"""Runs `resize`, `attach` and `detach` in the test's process, as the owner of the pod on a `CrowdedGpu`."""

import re
from dataclasses import dataclass

import pytest

from vgpu_kube.budgets import GpuBudget
from vgpu_kubectl.commands.resize import command
from vgpu_kubectl.parser import cluster_parser
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Rejected
from vgpu_testkit.kubectl.crowded_gpu import GIB, CrowdedGpu

_PARSER = cluster_parser()


@dataclass(frozen=True)
class User:
    gpu: CrowdedGpu
    api: Api

    def run(self, flags: str, verb: str = "resize") -> str:
        options = _PARSER.parse_args([verb, "notebook", *flags.split()])
        answer = getattr(command, verb)(options, self.api)
        return str(answer.encode("json") if options.output else answer.shown[0])

    def grow(self, *gib: int) -> None:
        for size in gib:
            self.run(f"--memory {size}Gi")

    def rejected(self, flags: str, verb: str = "resize") -> str:
        before = self.gpu.size, self.gpu.companions
        with pytest.raises(Rejected) as raised:
            self.run(flags, verb)
        assert (self.gpu.size, self.gpu.companions) == before
        return str(raised.value)

    def follow(self, message: str, line: str, verb: str = "resize") -> list[str]:
        """Runs each command in the line of the message that has these words."""
        (advice,) = (text for text in message.splitlines() if line in text)
        commands: list[str] = re.findall(r"`(--[^`]+)`", advice)
        for flags in commands:
            self.run(flags, verb)
        return commands


def budget_of(gib: float | None = None, cores: int | None = None) -> GpuBudget:
    return GpuBudget(namespace="default", memory_bytes=gib and int(gib * GIB), cores_percent=cores)  # type: ignore[arg-type]
