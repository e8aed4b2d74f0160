"""What the mount table of a started container must show. The tables are those of runc, with the attack's line added."""

import re

import pytest

from vgpu_dra.partitions.policy import start_check
from vgpu_dra.partitions.policy.start_check import ExpectedMount
from vgpu_state.container_abi import HOST_PROC_DIR, Library, Mount, scratch_mounts
from vgpu_state.errors import PreconditionFailed
from vgpu_state.mountinfo import parse_mountinfo
from vgpu_testkit.dra.values import CDI_MOUNTS, HOST
from vgpu_testkit.messages import Mentions

WHO = "container train of pod research/two-workers-0"
PARTITION = "/etc/vgpu-manager/claims/3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train"

# Our own process: the root is an image, M is a mount of the host's disk.
OWN = parse_mountinfo("""\
900 800 0:99 / / rw - overlay overlay rw
901 900 8:1 /vol/etc/vgpu-manager /etc/vgpu-manager rw - ext4 /dev/sda1 rw
902 900 0:25 /vgpu-manager/partitions /run/vgpu-manager/partitions rw - tmpfs tmpfs rw
903 900 8:1 /vol/var/lib/kubelet/plugins/manager.nvidia.com /var/lib/kubelet/plugins/manager.nvidia.com rw - ext4 /dev/sda1 rw
904 900 8:3 / /var/lib/kubelet/plugins/example.com/volume rw - ext4 /dev/sdb rw
""")
PRIVATE = start_check.private_contents(OWN, ["/etc/vgpu-manager", "/run/vgpu-manager", "/var/lib/kubelet/plugins"])

# A container with the external library, which has the most mounts.
TABLE = f"""\
1102 890 0:121 / / rw - overlay overlay rw
1103 1102 0:122 / /proc rw - proc proc rw
1104 1102 8:1 /vol/pods/data /data rw - ext4 /dev/sda1 rw
1108 1102 8:1 /vol/etc/vgpu-manager/skeleton /etc/vgpu-manager ro - ext4 /dev/sda1 rw
1109 1108 8:1 /vol{PARTITION}/config /etc/vgpu-manager/config ro - ext4 /dev/sda1 rw
1110 1108 8:1 /vol{PARTITION}/registry /etc/vgpu-manager/registry ro - ext4 /dev/sda1 rw
1116 1110 8:1 /vol/etc/vgpu-manager/registry/device-client /etc/vgpu-manager/registry/device-client ro - ext4 /dev/sda1 rw
1113 1108 8:1 /vol/etc/vgpu-manager/libvgpu-control.so /etc/vgpu-manager/driver/libvgpu-control.so ro - ext4 x rw
1111 1102 8:1 /vol/etc/vgpu-manager/ld.so.preload /etc/ld.so.preload ro - ext4 /dev/sda1 rw
1117 1102 8:1 /vol/etc/vgpu-manager/scratch/.vgpu_lock /tmp/.vgpu_lock ro - ext4 /dev/sda1 rw
1118 1102 8:1 /vol/etc/vgpu-manager/scratch/.vmem_node /tmp/.vmem_node ro - ext4 /dev/sda1 rw
1119 1102 8:1 /vol/etc/vgpu-manager/scratch/.sm_node /tmp/.sm_node ro - ext4 /dev/sda1 rw
1112 1117 0:126 / /tmp/.vgpu_lock rw - tmpfs tmpfs rw
1114 1118 0:127 / /tmp/.vmem_node rw - tmpfs tmpfs rw
1115 1119 0:128 / /tmp/.sm_node rw - tmpfs tmpfs rw
"""

OURS = (
    CDI_MOUNTS[0],
    Mount(destination="/etc/vgpu-manager/driver/libvgpu-control.so", source="/etc/vgpu-manager/libvgpu-control.so"),
    Mount(destination="/etc/ld.so.preload", source="/etc/vgpu-manager/ld.so.preload"),
    Mount(destination="/etc/vgpu-manager/config", source=f"{PARTITION}/config"),
    Mount(destination="/etc/vgpu-manager/registry", source=f"{PARTITION}/registry"),
    Mount(destination="/etc/vgpu-manager/registry/device-client", source="/etc/vgpu-manager/registry/device-client"),
    *scratch_mounts(HOST.scratch, Library.EXTERNAL),
)
EXPECTED = start_check.expected_mounts({mount: mount.source for mount in OURS}, own_mounts=OWN)


def check(table: str) -> None:
    start_check.check_mount_table(parse_mountinfo(table), EXPECTED, private=PRIVATE, who=WHO)


def rejected(table: str) -> str:
    with pytest.raises(PreconditionFailed) as rejection:
        check(table)
    return str(rejection.value)


def without(destination: str) -> str:
    return "".join(line for line in TABLE.splitlines(keepends=True) if f" {destination} " not in line)


def test_private_is_what_the_host_has_at_and_below_our_directories() -> None:
    assert {
        ("8:1", "/vol/etc/vgpu-manager"),
        ("0:99", "/run/vgpu-manager"),
        ("0:25", "/vgpu-manager/partitions"),
        ("0:99", "/var/lib/kubelet/plugins"),
        ("8:1", "/vol/var/lib/kubelet/plugins/manager.nvidia.com"),
    } == PRIVATE


def test_mount_outside_our_directories_is_not_private() -> None:
    own = parse_mountinfo("1 0 0:9 / / rw - overlay o rw\n2 1 8:1 /vol/usr/lib /driver ro - ext4 x rw\n")

    assert start_check.private_contents(own, ["/etc/vgpu-manager"]) == {("0:9", "/etc/vgpu-manager")}


def test_expected_content_is_where_our_own_table_has_the_source() -> None:
    assert EXPECTED[0] == ExpectedMount(destination="/etc/vgpu-manager", content=("8:1", "/vol/etc/vgpu-manager/skeleton"))
    assert EXPECTED[3].content == ("8:1", f"/vol{PARTITION}/config")
    assert EXPECTED[6:8] == (
        ExpectedMount(
            destination="/tmp/.vgpu_lock", content=("8:1", "/vol/etc/vgpu-manager/scratch/.vgpu_lock"), is_covered=True
        ),
        ExpectedMount(destination="/tmp/.vgpu_lock", content=None, is_writable=True),
    )


def test_source_that_is_a_mount_of_its_own_is_that_mounts_root() -> None:
    own = parse_mountinfo("1 0 0:9 / / rw - overlay o rw\n2 1 8:1 /vol/reg /etc/vgpu-manager/registry rw - ext4 x rw\n")

    assert start_check.contents_of(own, ["/etc/vgpu-manager/registry", "/etc/vgpu-manager/skeleton"]) == {
        "/etc/vgpu-manager/registry": ("8:1", "/vol/reg"),
        "/etc/vgpu-manager/skeleton": ("0:9", "/etc/vgpu-manager/skeleton"),
    }


def test_table_with_our_mounts_on_top_passes() -> None:
    check(TABLE)


def test_scratch_of_a_container_that_an_earlier_version_made_passes() -> None:
    """It has no files of ours below the tmpfs."""
    lines = [line for line in TABLE.splitlines(keepends=True) if "/scratch/" not in line]

    check(re.sub(r"111[789] 0:", "1102 0:", "".join(lines)))


def test_scratch_without_its_tmpfs_is_rejected() -> None:
    table = "".join(line for line in TABLE.splitlines(keepends=True) if " 0:126 " not in line)

    assert rejected(table) == Mentions("/tmp/.vgpu_lock", "not the expected", "ext4 8:1 /vol/etc/vgpu-manager/scratch")


@pytest.mark.parametrize("file", ["libvgpu-control.so", "ld.so.preload", "registry/device-client"])
def test_container_keeps_a_file_of_the_library_that_an_update_has_replaced(file: str) -> None:
    """The kernel then shows the path of the old file with "//deleted" behind it."""
    table = TABLE.replace(f"/vol/etc/vgpu-manager/{file} ", f"/vol/etc/vgpu-manager/{file}//deleted ")

    assert table != TABLE
    check(table)


def test_file_whose_name_only_starts_like_the_librarys_is_rejected() -> None:
    table = TABLE.replace("libvgpu-control.so /etc", "libvgpu-control.so.v1.0.0 /etc")

    assert rejected(table) == Mentions("/etc/vgpu-manager/driver/libvgpu-control.so", "not the expected")


def test_limits_that_were_replaced_are_rejected() -> None:
    """A recreated partition directory belongs to another container."""
    table = TABLE.replace(f"{PARTITION}/config ", f"{PARTITION}/config//deleted ")

    assert rejected(table) == Mentions("/etc/vgpu-manager/config", "not the expected")


def test_volume_mounted_over_our_limits_through_an_image_symlink_is_rejected() -> None:
    table = TABLE + "1200 1109 8:1 /vol/pods/evil /etc/vgpu-manager/config rw - ext4 /dev/sda1 rw\n"

    assert rejected(table) == Mentions(
        f"{WHO}: /etc/vgpu-manager/config", "not the expected", "ext4 8:1 /vol/pods/evil mounted at /etc/vgpu-manager/config"
    )


def test_volume_over_the_parent_is_rejected() -> None:
    table = TABLE + "1200 1102 8:1 /vol/pods/evil /etc rw - ext4 /dev/sda1 rw\n"

    assert rejected(table) == Mentions("/etc/vgpu-manager", "not the expected", "ext4 8:1 /vol/pods/evil mounted at /etc:")


def test_another_partitions_limits_are_rejected() -> None:
    other = PARTITION.replace("_train", "_serve")

    assert rejected(TABLE.replace(PARTITION, other)) == Mentions(
        "/etc/vgpu-manager/config", "not the expected", f"ext4 8:1 /vol{other}"
    )


def test_same_path_of_another_file_system_is_rejected() -> None:
    table = TABLE.replace(f"8:1 /vol{PARTITION}/config", f"8:2 /vol{PARTITION}/config")

    assert rejected(table) == Mentions("/etc/vgpu-manager/config", "not the expected", "ext4 8:2")


def test_library_at_the_same_path_of_another_file_system_is_rejected() -> None:
    table = TABLE.replace("8:1 /vol/etc/vgpu-manager/libvgpu", "8:2 /vol/etc/vgpu-manager/libvgpu")

    assert rejected(table) == Mentions("libvgpu-control.so is not the expected", "ext4 8:2")


def test_tmpfs_on_tmp_does_not_replace_a_missing_scratch_mount() -> None:
    tmp = "1106 1102 0:140 / /tmp rw - tmpfs tmpfs rw\n"
    table = re.sub(r"(111[78]) 1102", r"\1 1106", without("/tmp/.sm_node")).replace("1108 1102", f"{tmp}1108 1102")

    assert rejected(table) == Mentions("/tmp/.sm_node is not the expected", "tmpfs 0:140 / mounted at /tmp:")


def test_scratch_that_is_a_whole_disk_is_rejected() -> None:
    table = TABLE.replace("0:127 / /tmp/.vmem_node rw - tmpfs tmpfs", "8:3 / /tmp/.vmem_node rw - ext4 /dev/sdb")

    assert rejected(table) == Mentions("/tmp/.vmem_node is not the expected", "ext4 8:3")


def test_only_the_programs_need_a_mount_without_noexec() -> None:
    check(TABLE.replace(" rw - tmpfs", " rw,noexec - tmpfs").replace("/config ro", "/config ro,noexec"))

    assert rejected(TABLE.replace("device-client ro", "device-client ro,noexec")) == Mentions("device-client is mounted noexec")


def test_hosts_proc_may_have_another_device_number_than_ours() -> None:
    expected = start_check.expected_mounts({Mount(destination=HOST_PROC_DIR, source="/proc"): "/proc"}, own_mounts=OWN)
    table = parse_mountinfo(f"1 0 0:9 / / rw - overlay o rw\n2 1 0:5 / {HOST_PROC_DIR} ro - proc proc rw\n")

    start_check.check_mount_table(table, expected, private=PRIVATE, who=WHO)
    with pytest.raises(PreconditionFailed, match="is not the expected vGPU mount"):
        start_check.check_mount_table(table[:1], expected, private=PRIVATE, who=WHO)


def test_private_files_are_rejected_also_below_one_of_our_mounts() -> None:
    hidden = "1107 1102 8:1 /vol/etc/vgpu-manager/claims /etc/vgpu-manager rw - ext4 /dev/sda1 rw\n"

    assert rejected(TABLE.replace("1108 1102", f"{hidden}1108 1107")) == Mentions("/vol/etc/vgpu-manager/claims", "exposes")


def test_scratch_redirected_by_a_symlink_in_a_shared_tmp_is_rejected() -> None:
    """runc follows the link and mounts our tmpfs at its target, which leaves the destination bare."""
    table = TABLE.replace(" /tmp/.vgpu_lock ", " /data/elsewhere ")

    assert rejected(table) == Mentions(f"{WHO}: /tmp/.vgpu_lock", "not the expected", "overlay 0:121 / mounted at /:")


def test_scratch_that_is_not_a_tmpfs_is_rejected() -> None:
    table = TABLE.replace("0:127 / /tmp/.vmem_node rw - tmpfs tmpfs", "8:1 /vol/x /tmp/.vmem_node rw - ext4 /dev/sda1")

    assert rejected(table) == Mentions("/tmp/.vmem_node", "not the expected", "ext4 8:1 /vol/x")


def test_scratch_that_is_a_folder_of_a_tmpfs_is_rejected() -> None:
    table = TABLE.replace("0:128 / /tmp/.sm_node", "0:128 /shared /tmp/.sm_node")

    assert rejected(table) == Mentions("/tmp/.sm_node", "not the expected", "tmpfs 0:128 /shared")


@pytest.mark.parametrize("destination", ["/etc/vgpu-manager/config", "/etc/ld.so.preload", "/tmp/.sm_node"])
def test_missing_mount_is_rejected(destination: str) -> None:
    assert rejected(without(destination)) == Mentions(f"{destination}", "not the expected")


def test_injected_preload_list_is_allowed_only_if_the_share_has_none() -> None:
    table = TABLE + "1200 1111 8:1 /vol/pods/apm/list /etc/ld.so.preload ro - ext4 /dev/sda1 rw\n"
    memory_only = [item for item in EXPECTED if item.destination != "/etc/ld.so.preload"]
    alone = without("/etc/ld.so.preload") + "1200 1102 8:1 /vol/pods/apm/list /etc/ld.so.preload ro - ext4 /dev/sda1 rw\n"

    start_check.check_mount_table(parse_mountinfo(alone), memory_only, private=PRIVATE, who=WHO)
    assert [rejected(table), rejected(alone)] == [Mentions("/etc/ld.so.preload is not the expected vGPU mount")] * 2


def test_empty_table_is_rejected() -> None:
    assert rejected("") == Mentions("/etc/vgpu-manager", "not the expected", "no mount at all")


@pytest.mark.parametrize(
    ("parent", "path"),
    [
        (1108, "/etc/vgpu-manager/watcher"),
        (1109, "/etc/vgpu-manager/config/vgpu.config"),
        (1110, "/etc/vgpu-manager/registry/socket.sock"),
        (1112, "/tmp/.vgpu_lock/x"),
    ],
)
def test_further_mount_below_ours_is_rejected(parent: int, path: str) -> None:
    table = TABLE + f"1200 {parent} 8:1 /vol/pods/evil {path} rw - ext4 /dev/sda1 rw\n"

    assert rejected(table) == Mentions(
        f"{WHO}: unexpected mount at {path}: ext4 8:1 /vol/pods/evil mounted at {path}", "remove the volume"
    )


@pytest.mark.parametrize(
    "shown",
    [
        "8:1 / /host",
        "8:1 /vol/etc /mnt",
        "8:1 /vol/etc/vgpu-manager /mnt",
        f"8:1 /vol{PARTITION}/config /mnt",
        "8:1 /vol/etc/vgpu-manager/skeleton /etc/vgpu-manager-copy",
        "0:25 / /host-run",
        "8:1 /vol/var/lib/kubelet /kubelet",
    ],
)
def test_volume_that_reaches_private_node_files_is_rejected_by_any_path(shown: str) -> None:
    device, root, place = shown.split()
    table = TABLE + f"1200 1102 {shown} ro - some x rw\n"

    assert rejected(table) == Mentions(f"{WHO}: some {device} {root} mounted at {place}", "exposes")


@pytest.mark.parametrize(
    "shown", ["8:1 /vol/etc/vgpu-manager2 /mnt", "8:2 /vol/etc/vgpu-manager /mnt", "8:3 / /data", "0:25 /x /x", "0:25 /vol /x"]
)
def test_volume_beside_the_nodes_own_files_is_no_matter(shown: str) -> None:
    check(TABLE + f"1200 1102 {shown} rw - some x rw\n")


def test_our_own_files_at_their_place_must_be_read_only() -> None:
    table = TABLE.replace("/etc/vgpu-manager/config ro", "/etc/vgpu-manager/config rw")

    assert rejected(table) == Mentions(WHO, "volume", "/etc/vgpu-manager/config writable", "remove the volume")


def volumes(count: int, *, name: str = "") -> str:
    return "".join(f"{2000 + i} 1102 8:1 /vol/{i} /data/{name}{i} rw - ext4 x rw\n" for i in range(count))


def test_table_with_2048_mounts_is_read_and_a_larger_one_is_rejected() -> None:
    most = TABLE + volumes(2048 - len(TABLE.splitlines()))

    assert len(start_check.parse_mount_table(most.encode(), who=WHO)) == 2048
    with pytest.raises(PreconditionFailed) as rejection:
        start_check.parse_mount_table((most + TABLE.splitlines(keepends=True)[2]).encode(), who=WHO)
    assert str(rejection.value) == Mentions(f"{WHO} has 2049 mounts", "limit", "2048")


def test_few_mounts_with_very_long_paths_are_rejected() -> None:
    table = (TABLE + volumes(1100, name="x" * 4000)).encode()

    with pytest.raises(PreconditionFailed) as rejection:
        start_check.parse_mount_table(table[: start_check.READ_BYTES], who=WHO)
    assert str(rejection.value) == Mentions(WHO, "mount table", "4 MiB")


def test_further_mount_that_ours_hides_is_no_matter() -> None:
    hidden = "1107 1102 8:1 /vol/pods/x /etc/vgpu-manager/watcher rw - ext4 /dev/sda1 rw\n"

    check(TABLE.replace("1108 1102", f"{hidden}1108 1102"))
