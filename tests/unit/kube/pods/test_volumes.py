"""What a pod says is mounted into its containers: volumes, disks, and the file for its last words."""

from typing import Any

import pytest

from vgpu_kube.documents import JsonObject
from vgpu_kube.pods import volumes
from vgpu_state.container_abi import Mount
from vgpu_state.errors import MalformedInput

SPEC = {
    "volumes": [
        {"name": "forged", "configMap": {"name": "forged"}},
        {"name": "node", "hostPath": {"path": "/etc", "type": "Directory"}},
        {"name": "disk", "persistentVolumeClaim": {"claimName": "disk"}},
    ]
}


def mounts(**container: Any) -> tuple[Mount, ...]:
    hosts = volumes.host_paths(JsonObject(doc=SPEC, path="spec"))
    return volumes.container_mounts(JsonObject(doc=container, path="spec.containers[0]"), hosts)


def test_every_place_that_a_container_names_is_a_mount() -> None:
    found = mounts(
        volumeMounts=[
            {"name": "forged", "mountPath": "/etc/vgpu-manager/config/vgpu.config", "subPath": "vgpu.config"},
            {"name": "node", "mountPath": "/host", "readOnly": True},
        ],
        volumeDevices=[{"name": "disk", "devicePath": "/dev/xvda"}],
        terminationMessagePath="/dev/termination-log",
    )

    assert found == (
        Mount(destination="/etc/vgpu-manager/config/vgpu.config", source="", options=("rw",)),
        Mount(destination="/host", source="/etc", options=("ro",)),
        Mount(destination="/dev/xvda", source="", type="device", options=("rw",)),
        Mount(destination="/dev/termination-log", source="", options=("rw",)),
    )


def test_container_that_names_no_place_has_no_mounts() -> None:
    assert mounts(name="main", volumeMounts=None) == ()


def test_mount_without_a_path_is_rejected() -> None:
    with pytest.raises(MalformedInput, match=r"spec\.containers\[0\]\.volumeMounts\[0\]\.mountPath is missing"):
        mounts(volumeMounts=[{"name": "forged"}])
