"""Polls `kubectl vgpu doctor` on a real cluster, within the test process."""

from __future__ import annotations

from argparse import Namespace

from vgpu_kubectl.api import open_api
from vgpu_kubectl.commands.doctor import doctor
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import NotSettled, wait_until


def wait_for_doctor(cluster: Cluster, *words: str, is_good: bool, node: str = "") -> None:
    """Returns when the result is as expected, and the findings have these words."""
    last = ""
    with open_api([f"--kubeconfig={cluster.admin_kubeconfig}"], namespace="default", program=str(cluster.kubectl)) as api:

        def is_reported() -> bool:
            nonlocal last
            answer = doctor(Namespace(node=node), api)
            last = answer.encode("json")
            return answer.is_good == is_good and all(word in last for word in words)

        try:
            wait_until(is_reported, f"doctor reports {words}")
        except NotSettled as failure:
            failure.add_note(last)
            raise
