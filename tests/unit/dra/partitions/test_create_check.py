"""Whether a container may have what its grants say: one test per rejection, with the message that a user reads."""

from dataclasses import replace

import pytest

from vgpu_dra.partitions.policy import create_check
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.partitions.policy.create_check import ContainerDeviceNode, ContainerFacts
from vgpu_dra.settings import NodeSettings
from vgpu_state.claims import ClaimState, Enforcement, PreparedVgpu
from vgpu_state.container_abi import Mount
from vgpu_state.errors import PermissionRefused, PreconditionFailed
from vgpu_state.grants import PresentedGrant
from vgpu_state.ids import ClaimUid, GrantKey, Nonce, RequestName
from vgpu_testkit.dra.values import (
    CDI_MOUNTS,
    CLAIM_UID,
    FACTS,
    INVENTORY,
    RECORD,
    SERVER,
    SERVER_GRANT,
    SETTINGS,
    TRAINER,
    TRAINER_GRANT,
    gpu_node,
    h100,
)
from vgpu_testkit.messages import Mentions

WHO = "container train of pod research/two-workers-0"
TRAINED = (GrantedShares(record=RECORD, results=(TRAINER,)),)
BIND = ("rbind", "rprivate", "rw")


def volume(destination: str, *, source: str = "/var/lib/kubelet/pods/x/volumes/data", options: tuple[str, ...] = BIND) -> Mount:
    return Mount(destination=destination, source=source, type="bind", options=options)


def with_mount(*mounts: Mount) -> ContainerFacts:
    return replace(FACTS, mounts=(*CDI_MOUNTS, *mounts))


def check(
    facts: ContainerFacts = FACTS, *, results: tuple[PreparedVgpu, ...] = (TRAINER,), settings: NodeSettings = SETTINGS
) -> None:
    create_check.check_container(facts, [GrantedShares(record=RECORD, results=results)], settings=settings, inventory=INVENTORY)


def rejected(facts: ContainerFacts, *, results: tuple[PreparedVgpu, ...] = (TRAINER,), settings: NodeSettings = SETTINGS) -> str:
    with pytest.raises(PreconditionFailed) as rejection:
        check(facts, results=results, settings=settings)
    return str(rejection.value)


def test_container_with_our_edits_only_is_allowed() -> None:
    check()


def test_container_may_have_2048_mounts_and_no_more() -> None:
    volumes = [volume(f"/data/{i}") for i in range(2049 - len(CDI_MOUNTS))]

    check(with_mount(*volumes[1:]))

    assert rejected(with_mount(*volumes)) == (
        f"{WHO} has 2049 mounts; the limit for a container with a GPU share is 2048; use fewer volumes"
    )


def test_container_with_both_gpus_of_the_claim_is_allowed() -> None:
    facts = replace(FACTS, grants=(TRAINER_GRANT, SERVER_GRANT), devices=(*FACTS.devices, gpu_node(1)))

    check(facts, results=(TRAINER, SERVER))


# Grants


def test_claims_of_a_container_ascend() -> None:
    other = replace(SERVER_GRANT, claim_uid=ClaimUid("11111111-2222-4333-8444-555555555555"))

    assert create_check.claims_of(replace(FACTS, grants=(TRAINER_GRANT, SERVER_GRANT))) == (CLAIM_UID,)
    assert create_check.claims_of(replace(FACTS, grants=(TRAINER_GRANT, other))) == (other.claim_uid, CLAIM_UID)


def test_grants_of_another_claim_give_nothing_of_this_one() -> None:
    other = replace(SERVER_GRANT, claim_uid=ClaimUid("11111111-2222-4333-8444-555555555555"))

    granted = create_check.granted_of(replace(FACTS, grants=(other, TRAINER_GRANT)), CLAIM_UID, RECORD)

    assert granted == GrantedShares(record=RECORD, results=(TRAINER,))


def test_granted_results_stand_in_the_claims_order() -> None:
    facts = replace(FACTS, grants=(SERVER_GRANT, TRAINER_GRANT))

    assert create_check.granted_of(facts, CLAIM_UID, RECORD).results == (TRAINER, SERVER)
    assert create_check.granted_of(FACTS, CLAIM_UID, RECORD).results == (TRAINER,)


@pytest.mark.parametrize("record", [None, replace(RECORD, state=ClaimState.STARTED)])
def test_grant_of_a_claim_that_is_not_prepared_is_rejected(record: None) -> None:
    with pytest.raises(PermissionRefused) as rejection:
        create_check.granted_of(FACTS, CLAIM_UID, record)

    assert str(rejection.value) == Mentions(
        f"{WHO} presents a grant of claim 3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10", "not prepared"
    )


@pytest.mark.parametrize(
    "grant",
    [
        replace(TRAINER_GRANT, nonce=Nonce("0" * 32)),
        replace(TRAINER_GRANT, nonce=SERVER_GRANT.nonce),
        replace(TRAINER_GRANT, request=RequestName("server")),
        replace(TRAINER_GRANT, request=RequestName("trainer/large")),
    ],
    ids=["unknown nonce", "another device's nonce", "wrong request", "an alternative that was not taken"],
)
def test_grant_that_prepare_did_not_issue_is_rejected(grant: PresentedGrant) -> None:
    with pytest.raises(PermissionRefused) as rejection:
        create_check.granted_of(replace(FACTS, grants=(grant,)), CLAIM_UID, RECORD)

    assert str(rejection.value) == Mentions(
        WHO,
        "grant 4e2893ec0fa33030 of claim research/two-workers (3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10) was not issued by Prepare",
    )


def test_forged_key_is_rejected() -> None:
    grant = replace(TRAINER_GRANT, key=GrantKey("0" * 16))

    with pytest.raises(PermissionRefused, match=r"grant 0000000000000000 of claim .* was not issued by Prepare"):
        create_check.granted_of(replace(FACTS, grants=(TRAINER_GRANT, grant)), CLAIM_UID, RECORD)


# Runtime handler, privilege


@pytest.mark.parametrize("handler", ["", "nvidia", "nvidia-cdi"])
def test_runtime_handler_of_the_list_is_allowed(handler: str) -> None:
    check(replace(FACTS, runtime_handler=handler))


def test_pattern_of_handlers_matches_the_whole_name() -> None:
    assert "kata-nvidia" in rejected(replace(FACTS, runtime_handler="kata-nvidia"))
    assert "Nvidia" in rejected(replace(FACTS, runtime_handler="Nvidia"))


SYS_WRITABLE = Mount(destination="/sys", source="sysfs", type="sysfs", options=("nosuid", "noexec", "nodev", "rw"))
SYS_READ_ONLY = Mount(destination="/sys", source="sysfs", type="sysfs", options=("nosuid", "noexec", "nodev", "ro"))
PRIVILEGED = replace(FACTS, mounts=(*CDI_MOUNTS, SYS_WRITABLE), allows_all_devices=True)


def test_privileged_container_is_allowed_where_the_flag_says_so() -> None:
    check(PRIVILEGED, settings=replace(SETTINGS, allows_privileged=True))


def test_privileged_container_is_rejected_among_other_mounts() -> None:
    assert rejected(PRIVILEGED) == Mentions(f"{WHO} is privileged")


def test_half_of_the_signs_of_privilege_is_none() -> None:
    check(replace(PRIVILEGED, allows_all_devices=False))
    check(replace(PRIVILEGED, mounts=(*CDI_MOUNTS, SYS_READ_ONLY, volume("/data"))))


# Devices


def test_grant_of_one_gpu_with_the_node_of_another_is_rejected() -> None:
    with pytest.raises(PermissionRefused, match="does not have its device /dev/nvidia5"):
        check(replace(FACTS, devices=(gpu_node(1),)))


ALSO_SEES = Mentions(f"{WHO} also sees /dev/nvidia3", "no grant")


@pytest.mark.parametrize(
    "device",
    [
        gpu_node(3),
        ContainerDeviceNode(path="/dev/nvidia3", major=1, minor=3),
        ContainerDeviceNode(path="/dev/./x/../nvidia3", major=1, minor=3),
        ContainerDeviceNode(path="//dev/nvidia3", major=1, minor=3),
        ContainerDeviceNode(path="/dev/mygpu", major=195, minor=3),
        ContainerDeviceNode(path="/dev/nvidiactl", major=195, minor=3),
        ContainerDeviceNode(path="/dev/nvidia5", major=195, minor=3),
    ],
)
def test_another_gpus_node_is_rejected_under_any_name(device: ContainerDeviceNode) -> None:
    assert rejected(replace(FACTS, devices=(*FACTS.devices, device))) == ALSO_SEES


@pytest.mark.parametrize("minor", [0, 253])
def test_first_and_last_minor_number_are_gpus(minor: int) -> None:
    device = ContainerDeviceNode(path="/dev/mygpu", major=195, minor=minor)

    assert rejected(replace(FACTS, devices=(*FACTS.devices, device))) == Mentions(f"also sees /dev/nvidia{minor}")


def test_control_nodes_of_nvidia_are_no_gpus() -> None:
    nodes = (
        ContainerDeviceNode(path="/dev/nvidia-modeset", major=195, minor=254),
        ContainerDeviceNode(path="/dev/nvidia-caps/nvidia-cap1", major=236, minor=1),
        ContainerDeviceNode(path="/dev/null", major=1, minor=3),
        ContainerDeviceNode(path="/opt/dev/nvidia3", major=1, minor=3),
    )

    check(replace(FACTS, devices=(*FACTS.devices, *nodes)))


def test_device_node_is_matched_by_the_current_minor() -> None:
    inventory = replace(INVENTORY, gpus=(h100(5, minor=2), h100(1, minor=5)))

    with pytest.raises(PermissionRefused, match="does not have its device /dev/nvidia2"):
        create_check.check_container(FACTS, TRAINED, settings=SETTINGS, inventory=inventory)
    create_check.check_container(replace(FACTS, devices=(gpu_node(2),)), TRAINED, settings=SETTINGS, inventory=inventory)


# Destinations


@pytest.mark.parametrize(
    ("destination", "ours"),
    [
        ("/etc/vgpu-manager", "/etc/vgpu-manager"),
        ("/etc/vgpu-manager/", "/etc/vgpu-manager"),
        ("//etc//vgpu-manager", "/etc/vgpu-manager"),
        ("/etc/./vgpu-manager", "/etc/vgpu-manager"),
        ("/x/../etc/vgpu-manager", "/etc/vgpu-manager"),
        ("etc/vgpu-manager", "/etc/vgpu-manager"),
        ("/etc/vgpu-manager/config", "/etc/vgpu-manager"),
        ("/etc/vgpu-manager/config/vgpu.config", "/etc/vgpu-manager"),
        ("/etc/vgpu-manager/registry/socket.sock", "/etc/vgpu-manager"),
        ("/etc/vgpu-manager/watcher", "/etc/vgpu-manager"),
        ("/etc", "/etc/vgpu-manager"),
        ("/", "/etc/vgpu-manager"),
        ("/etc/ld.so.preload", "/etc/ld.so.preload"),
        ("/tmp/.vgpu_lock", "/tmp/.vgpu_lock"),
        ("/tmp/.vmem_node/", "/tmp/.vmem_node"),
        ("/tmp/.sm_node/x", "/tmp/.sm_node"),
    ],
)
def test_mount_at_below_or_above_our_destinations_is_rejected(destination: str, ours: str) -> None:
    assert rejected(with_mount(volume(destination))) == Mentions(f"{WHO} has a mount at {destination!r}", "hide", f"{ours}")


@pytest.mark.parametrize(
    "destination", ["/etc/hosts", "/etc/vgpu-manager2", "/etc/ld.so.preload.d", "/tmp/.vgpu_locks", "/tmp/x", "/data", "/usr"]
)
def test_mount_beside_our_destinations_is_allowed(destination: str) -> None:
    check(with_mount(volume(destination)))


def test_writable_volume_on_tmp_is_allowed() -> None:
    check(with_mount(volume("/tmp"), volume("/tmp/")))


@pytest.mark.parametrize("option", ["ro", "rro"])
def test_read_only_volume_on_tmp_is_rejected(option: str) -> None:
    assert rejected(with_mount(volume("/tmp", options=("rbind", "rprivate", option)))) == Mentions(WHO, "read-only", "/tmp")


def test_mount_with_our_destination_and_another_source_is_the_users() -> None:
    mount = replace(CDI_MOUNTS[2], source="/var/lib/kubelet/pods/x/volumes/evil")

    assert rejected(replace(FACTS, mounts=(*CDI_MOUNTS, mount))) == Mentions(
        f"{WHO} has a mount at '/etc/ld.so.preload'", "hide", "/etc/ld.so.preload"
    )


def test_mount_like_ours_that_is_writable_is_the_users() -> None:
    """A hostPath volume can name our source and our destination, but not remove the write protection."""
    mount = replace(CDI_MOUNTS[2], options=("rbind", "rprivate", "rw"))

    assert "has a mount at '/etc/ld.so.preload'" in rejected(replace(FACTS, mounts=(mount,)))


def test_memory_only_share_keeps_an_injected_preload_list_unless_it_exposes_the_node() -> None:
    granted = (GrantedShares(record=replace(RECORD, enforcement=Enforcement.DRIVER), results=(TRAINER,)),)

    def check_with(mount: Mount) -> None:
        create_check.check_container(
            replace(FACTS, mounts=(CDI_MOUNTS[0], mount)), granted, settings=SETTINGS, inventory=INVENTORY
        )

    check_with(volume("/etc/ld.so.preload"))
    with pytest.raises(PreconditionFailed, match="exposes /etc/vgpu-manager"):
        check_with(volume("/etc/ld.so.preload", source="/etc/vgpu-manager/ld.so.preload"))


@pytest.mark.parametrize(
    "mount",
    [
        replace(CDI_MOUNTS[1], source="/etc/vgpu-manager/libvgpu-control.so.v1.0.0"),
        Mount(destination="/etc/vgpu-manager/registry", source="/etc/vgpu-manager/registry"),
    ],
    ids=["another library", "the node's registry directory"],
)
def test_volume_that_resembles_a_mount_of_ours_is_rejected(mount: Mount) -> None:
    assert rejected(with_mount(mount)) == Mentions(WHO, "/etc/vgpu-manager")


def test_poison_of_another_claim_is_the_users() -> None:
    mount = replace(CDI_MOUNTS[3], source="/etc/vgpu-manager/claims/11111111-2222-4333-8444-555555555555/created-without-nri")

    assert "has a mount at '/etc/vgpu-manager/config'" in rejected(replace(FACTS, mounts=(mount,)))


# Sources


@pytest.mark.parametrize(
    ("source", "private"),
    [
        ("/etc/vgpu-manager", "/etc/vgpu-manager"),
        ("//etc//vgpu-manager", "/etc/vgpu-manager"),
        ("/etc/vgpu-manager/", "/etc/vgpu-manager"),
        ("/etc/vgpu-manager/claims", "/etc/vgpu-manager"),
        ("/srv/../etc/vgpu-manager/registry", "/etc/vgpu-manager"),
        ("/etc", "/etc/vgpu-manager"),
        ("/", "/etc/vgpu-manager"),
        ("/var/run/cdi", "/var/run/cdi"),
        ("/run/cdi", "/var/run/cdi"),
        ("/run", "/var/run/cdi"),
        ("/var", "/var/run/cdi"),
        ("/run/vgpu-manager/partitions", "/run/vgpu-manager"),
        ("/var/run/vgpu-manager/partitions", "/run/vgpu-manager"),
        ("/var/lib/kubelet", "/var/lib/kubelet/plugins"),
        ("/var/lib/kubelet/plugins/manager.nvidia.com/dra.sock", "/var/lib/kubelet/plugins"),
        ("/var/lib/kubelet/plugins_registry", "/var/lib/kubelet/plugins_registry"),
    ],
)
def test_mount_of_a_source_at_below_or_above_private_paths_is_rejected(source: str, private: str) -> None:
    assert rejected(with_mount(volume("/data", source=source))) == Mentions(
        f"{WHO} mounts host path {source!r}, which exposes {private}"
    )


@pytest.mark.parametrize(
    "mount",
    [
        volume("/data", source="/var/lib/kubelet/pods/x/volumes/data"),
        volume("/data", source="/var/lib/kubelet/plugins2"),
        volume("/data", source="/run/containerd/x"),
        volume("/data", source="/etc/vgpu-manager-notes"),
        Mount(destination="/proc", source="proc", type="proc", options=("nosuid", "noexec", "nodev")),
        Mount(destination="/dev/shm", source="shm", type="tmpfs", options=("nosuid",)),
        Mount(destination="/scratch", source="/", type="tmpfs", options=("nosuid",)),
    ],
)
def test_mount_of_another_source_is_allowed(mount: Mount) -> None:
    check(with_mount(mount))


@pytest.mark.parametrize("kind", ["", "bind", "none"])
def test_every_kind_of_bind_mount_is_checked(kind: str) -> None:
    mount = Mount(destination="/data", source="/etc/vgpu-manager", type=kind, options=("rw",))

    assert "exposes /etc/vgpu-manager" in rejected(with_mount(mount))


def test_bind_by_option_is_checked_whatever_the_type() -> None:
    mount = Mount(destination="/data", source="/etc/vgpu-manager", type="ext4", options=("rbind",))

    assert "exposes /etc/vgpu-manager" in rejected(with_mount(mount))
