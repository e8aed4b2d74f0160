"""What GPUs the cluster has, kept up to date by its ResourceSlices."""

from vgpu_kube.requests.hardware import Hardware, read_slice
from vgpu_testkit.webhook.slices import H100, L4, gpu, slice_of


def _shown(hardware: Hardware) -> list[tuple[str, list[str]]]:
    """The different nodes by one of their names, with the names of their devices."""
    return sorted((name, sorted(device.name for device in node)) for node, name in hardware.nodes.items())


def test_equal_nodes_are_kept_once() -> None:
    hardware = Hardware()
    for number in range(100):
        hardware.note(None, None, read_slice(slice_of(f"node-{number:02}", gpu(0), gpu(1))))
    hardware.note(None, None, read_slice(slice_of("small", gpu(0, L4))))

    assert _shown(hardware) == [("node-99", ["gpu-0", "gpu-1", "vgpu-0", "vgpu-1"]), ("small", ["gpu-0", "vgpu-0"])]


def test_a_node_may_have_several_slices() -> None:
    hardware = Hardware()
    first, second = (read_slice(slice_of("node-a", gpu(number, H100))) for number in (0, 1))
    hardware.note(None, None, first)
    hardware.note(None, None, second)

    assert _shown(hardware) == [("node-a", ["gpu-0", "gpu-1", "vgpu-0", "vgpu-1"])]


def test_a_gpu_that_was_lost_still_counts() -> None:
    hardware = Hardware()
    both, single = read_slice(slice_of("node-a", gpu(0), gpu(1))), read_slice(slice_of("node-a", gpu(0)))
    hardware.note(None, None, both)
    hardware.note(None, both, single)
    expected = [("node-a", ["gpu-0", "gpu-1", "vgpu-0", "vgpu-1"])]
    assert _shown(hardware) == expected

    hardware.note(None, single, None)
    assert _shown(hardware) == expected


def test_node_is_present_until_its_last_slice_is_deleted() -> None:
    hardware = Hardware()
    first, second = (read_slice(slice_of("node-a", gpu(number))) for number in (0, 1))
    for before, now in ((None, first), (None, second), (first, first), (first, None)):
        hardware.note(None, before, now)
    assert hardware.device("node-a", "gpu-1") is not None

    hardware.note(None, second, None)

    assert (hardware.device("node-a", "gpu-1"), list(hardware.devices_of("node-a"))) == (None, [])


def test_device_of_a_newer_release_does_not_hide_the_others() -> None:
    share, _ = gpu(0)
    share["capacity"]["cores"]["value"] = "200"
    unknown = {"name": "future-0", "attributes": {"type": {"string": "future"}}}

    known, other = read_slice(slice_of("node-a", (share, unknown))).devices

    assert (known.cores_percent, other.kind.name, other.memory_bytes) == (200, "OTHER", 0)
