"""Reads what is mounted into a container according to the pod spec.

Source: core/v1, Container.volumeMounts, Container.volumeDevices, Container.terminationMessagePath and Pod.spec.volumes.
"""

from collections.abc import Mapping

from vgpu_kube.documents import JsonObject
from vgpu_state.container_abi import Mount


def host_paths(spec: JsonObject) -> Mapping[str, str]:
    """The path on the host of each hostPath volume, by the volume's name.

    Raises:
        MalformedInput: a field is missing or malformed; the message has its path.
    """
    return {
        volume.text("name"): volume.inner("hostPath").text("path") for volume in spec.entries("volumes") if volume.has("hostPath")
    }


def container_mounts(container: JsonObject, hosts: Mapping[str, str]) -> tuple[Mount, ...]:
    """Returns all mounts whose destination the pod chooses. `source` is "" for all but hostPath volumes.

    A block volume has the type `device`.

    Raises:
        MalformedInput: as for `host_paths`.
    """
    volumes = [
        Mount(
            destination=mount.text("mountPath"),
            source=hosts.get(mount.text("name"), ""),
            options=("ro",) if mount.flag("readOnly") else ("rw",),
        )
        for mount in container.entries("volumeMounts")
    ]
    volumes += [
        Mount(destination=device.text("devicePath"), source="", type="device", options=("rw",))
        for device in container.entries("volumeDevices")
    ]
    if (log := container.text_or_none("terminationMessagePath")) is not None:
        volumes.append(Mount(destination=log, source="", options=("rw",)))  # kubelet mounts a file there, which is writable
    return tuple(volumes)
