"""What a pod may ask for beside a share of a GPU where nobody shows us its containers."""

from __future__ import annotations

from dataclasses import replace

import pytest

from vgpu_dra.partitions.policy import pod_check
from vgpu_kube.pods.claims import ConsumerContainer, ConsumerPod
from vgpu_state.container_abi import Mount
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.dra.assigned import consumer
from vgpu_testkit.dra.values import POD, RULES

WHO = "container train of pod research/two-workers-0"
TRAIN = consumer("train", "trainer")


def mounting(destination: str, source: str = "") -> ConsumerContainer:
    return replace(TRAIN, mounts=(Mount(destination=destination, source=source, options=("rw",)),))


def check(container: ConsumerContainer, *, allows_privileged: bool = False) -> None:
    pod = ConsumerPod(pod=POD, containers=(consumer("serve", "server"), container))
    pod_check.check_pods((pod,), rules=replace(RULES, allows_privileged=allows_privileged))


@pytest.mark.parametrize(
    ("container", "words"),
    [
        (
            mounting("/etc/vgpu-manager/config/vgpu.config"),
            f"{WHO} has a mount at '/etc/vgpu-manager/config/vgpu.config', which would hide or replace the vGPU mount at "
            "/etc/vgpu-manager; choose another mountPath",
        ),
        (
            mounting("/mnt", "/etc"),
            f"{WHO} mounts host path '/etc', which exposes /etc/vgpu-manager: no container may access the node's vGPU, CDI or "
            "kubelet plugin files; remove the volume",
        ),
        (
            replace(TRAIN, is_privileged=True),
            f"{WHO} is privileged (writable /sys, every device allowed): it could bypass its limits and modify the enforcement "
            "library of other containers; make it unprivileged, or request a whole GPU",
        ),
        (
            replace(TRAIN, adds_sys_admin=True),
            f"{WHO} has the capability SYS_ADMIN, with which it could bypass its limits and modify the enforcement library of "
            "other containers; remove it from securityContext.capabilities, or request a whole GPU",
        ),
    ],
)
def test_container_that_could_lift_its_limits_is_refused(container: ConsumerContainer, words: str) -> None:
    with pytest.raises(PreconditionFailed) as refusal:
        check(container)

    assert str(refusal.value) == words


def test_container_with_volumes_elsewhere_is_no_matter() -> None:
    check(mounting("/data", "/srv/data"))


def test_privileged_container_is_no_matter_where_the_operator_allows_it() -> None:
    check(replace(TRAIN, is_privileged=True, adds_sys_admin=True), allows_privileged=True)
