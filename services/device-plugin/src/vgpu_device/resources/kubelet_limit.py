"""How many replicas kubelet can receive. All devices of a resource travel in one ListAndWatch message.

Source: kubelet, pkg/kubelet/cm/devicemanager/plugin/v1beta1/client.go, which dials with grpc-go's default receive limit.
"""

from bisect import bisect_right

from vgpu_device.resources.values import Device, Resource

MAX_MESSAGE_BYTES = 4 << 20

_FIELD_BYTES = 2  # the tag and the length of a protobuf field that is shorter than 128 bytes


def why_too_large(resource: Resource) -> str | None:
    """Why kubelet cannot receive the devices of this resource, and what to do. None if it can."""
    if _message_bytes(resource, resource.replicas) <= MAX_MESSAGE_BYTES:
        return None
    most = bisect_right(range(1, MAX_MESSAGE_BYTES), MAX_MESSAGE_BYTES, key=lambda count: _message_bytes(resource, count))
    return (
        f"{resource.replicas} replicas of {len(resource.devices)} devices exceed the {MAX_MESSAGE_BYTES >> 20} MiB that kubelet "
        f"accepts in a device list; set replicas to at most {most}"
    )


def _message_bytes(resource: Resource, replicas: int) -> int:
    """The size of the message while all devices are healthy. It is computed, because the list may not fit into memory."""
    digits = replicas + sum(replicas - 10**power for power in range(1, len(str(replicas))))
    return sum(replicas * _bytes_without_number(device) + digits for device in resource.devices)


def _bytes_without_number(device: Device) -> int:
    size = 3 * _FIELD_BYTES + len(f"{device.uuid}::") + len("Healthy")
    numa_node = device.gpu.traits.numa_node
    if numa_node is None:
        return size
    return size + 2 * _FIELD_BYTES + (1 + (numa_node.bit_length() + 6) // 7 if numa_node else 0)
