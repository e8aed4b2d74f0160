"""What a pod may request besides a share of a GPU, on a node where the runtime does not report its containers."""

from dataclasses import replace

import pytest

from vgpu_dra.partitions.policy import pod_check
from vgpu_kube.pods.claims import ConsumerContainer, ConsumerPod
from vgpu_state.container_abi import Mount
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.dra.assigned import consumer
from vgpu_testkit.dra.values import POD, SETTINGS
from vgpu_testkit.messages import Mentions

WHO = "container train of pod research/two-workers-0"
TRAIN = consumer("train", "trainer")


def mounting(destination: str, source: str = "") -> ConsumerContainer:
    return replace(TRAIN, mounts=(Mount(destination=destination, source=source, options=("rw",)),))


def check(container: ConsumerContainer, *, allows_privileged: bool = False) -> None:
    pod = ConsumerPod(pod=POD, containers=(consumer("serve", "server"), container))
    pod_check.check_pods((pod,), settings=replace(SETTINGS, allows_privileged=allows_privileged))


@pytest.mark.parametrize(
    ("container", "words"),
    [
        (
            mounting("/etc/vgpu-manager/config/vgpu.config"),
            Mentions(f"{WHO} has a mount at '/etc/vgpu-manager/config/vgpu.config'", "hide", "/etc/vgpu-manager"),
        ),
        (
            mounting("/mnt", "/etc"),
            Mentions(f"{WHO} mounts host path '/etc', which exposes /etc/vgpu-manager"),
        ),
        (
            replace(TRAIN, is_privileged=True),
            Mentions(f"{WHO} is privileged"),
        ),
        (
            replace(TRAIN, adds_sys_admin=True),
            Mentions(WHO, "SYS_ADMIN"),
        ),
    ],
)
def test_container_that_could_lift_its_limits_is_rejected(container: ConsumerContainer, words: str) -> None:
    with pytest.raises(PreconditionFailed) as rejection:
        check(container)

    assert str(rejection.value) == words


_INJECTED = Mount(destination="/etc/ld.so.preload", source="", options=("ro",))


def test_injected_preload_list_is_allowed_because_the_runtime_replaces_it() -> None:
    check(replace(TRAIN, mounts=(_INJECTED,)))


@pytest.mark.parametrize(
    "mounts",
    [
        *(
            (replace(_INJECTED, destination=path),)
            for path in ("/etc/ld.so.preload/", "/etc//ld.so.preload", "/etc/ld.so.preload/x")
        ),
        (replace(_INJECTED, type="device"),),
        (replace(_INJECTED, source="/etc"),),
        (_INJECTED, replace(_INJECTED, options=("rw",))),
    ],
)
def test_preload_list_that_the_runtime_would_keep_or_that_exposes_the_node_is_rejected(mounts: tuple[Mount, ...]) -> None:
    with pytest.raises(PreconditionFailed, match="unless another webhook has added it"):
        check(replace(TRAIN, mounts=mounts))


def test_container_with_volumes_elsewhere_is_no_matter() -> None:
    check(mounting("/data", "/srv/data"))


def test_privileged_container_is_no_matter_where_the_operator_allows_it() -> None:
    check(replace(TRAIN, is_privileged=True, adds_sys_admin=True), allows_privileged=True)
