"""What the simulated API server shows of a node's reservations."""

from vgpu_testkit.api.server import ApiServer

TAINT = "manager.nvidia.com/still-in-use"


def tainted(server: ApiServer) -> list[str]:
    """Returns the names of the devices with the taint of a reservation."""
    devices = (device for document in server.slices for device in document["spec"].get("devices") or ())
    return sorted(device["name"] for device in devices if any(taint["key"] == TAINT for taint in device.get("taints", ())))


def node_events(server: ApiServer, reason: str) -> list[tuple[str, str]]:
    """Returns the type and message of each node Event with this reason."""
    return [(event["type"], event["message"]) for event in server.events.of("Node") if event["reason"] == reason]
