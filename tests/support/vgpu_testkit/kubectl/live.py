"""Polls `kubectl vgpu` on a real cluster. `doctor` and `why` can run within the test process."""

from argparse import Namespace
from collections.abc import Callable, Sequence
from pathlib import Path

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.commands.why import why
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.transport.api import Api, open_api
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import NotSettled, wait_until
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu


def wait_for_doctor(cluster: Cluster, *words: str, is_good: bool, node: str = "") -> str:
    """The findings as JSON, once the result is as expected and they have these words."""
    return _wait_for(cluster, lambda api: doctor(Namespace(node=node), api), words, is_good=is_good)


def wait_for_why(cluster: Cluster, pod: str, *words: str) -> str:
    """The reasons as JSON, once they have these words."""
    return _wait_for(cluster, lambda api: why(Namespace(pod=pod), api), words, is_good=True)


def wait_for_output(cluster: Cluster, command: Sequence[str], words: Sequence[str], *, config: Path | None, expected: int) -> str:
    """What the real program prints, once that has these words. `config` and `expected` are those of `kubectl_vgpu`."""
    last = ""

    def is_printed() -> bool:
        nonlocal last
        last = kubectl_vgpu(cluster, *command, config=config, expected=expected)
        return all(word in last for word in words)

    try:
        wait_until(is_printed, f"kubectl vgpu {command[0]} prints {words}")
    finally:
        print(f"$ kubectl vgpu {' '.join(command)}\n{last}")
    return last


def _wait_for(cluster: Cluster, command: Callable[[Api], CommandResult], words: Sequence[str], *, is_good: bool) -> str:
    last = ""
    with open_api([f"--kubeconfig={cluster.admin_kubeconfig}"], namespace="default", program=str(cluster.kubectl)) as api:

        def is_reported() -> bool:
            nonlocal last
            answer = command(api)
            last = answer.encode("json")
            return answer.is_good == is_good and all(word in last for word in words)

        try:
            wait_until(is_reported, f"kubectl vgpu reports {words}")
        except NotSettled as failure:
            failure.add_note(last)
            raise
    return last
