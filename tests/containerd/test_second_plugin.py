"""A second NRI plugin edits a container with a share, before or after ours. It starts with its limits, or not at all.

The GPU Operator's plugin has index 10 and adds CDI devices. Source: nvidia-container-toolkit 1.20, cmd/nvidia-ctk-installer.
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest
from grpclib.exceptions import GRPCError

from vgpu_proto import nri
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_simulator.nri.framing import Request, Response
from vgpu_simulator.pods import ContainerSpec, Pod
from vgpu_testkit.containerd.recording_plugin import RecordingPlugin
from vgpu_testkit.containerd.rejections import HALF, assert_correct_container_works, start_error
from vgpu_testkit.containerd.vgpu_node import VgpuNode
from vgpu_testkit.host.device_access import DENIED, open_error

LIMITED = "started with its limits"
CONFIG = "/etc/vgpu-manager/config"
OTHER_GPU = "also sees /dev/nvidia3"
NOT_OUR_MOUNT = "is not the expected"
EXPECTED = {
    "unrelated": LIMITED,
    "same-mount": f"both tried to set mount {CONFIG}",
    "replaced-mount": f"{CONFIG} {NOT_OUR_MOUNT}",
    "removed-preload": f"/etc/ld.so.preload {NOT_OUR_MOUNT}",
    "private-mount": "kubelet plugin files",
    "visible-devices": "NVIDIA_VISIBLE_DEVICES is 'all', but its limits need 'void'",
    "emptied-grant": "claim uid is ''",
    "device": OTHER_GPU,
    "cdi-gpu": OTHER_GPU,
    "cdi-share": "when it was created",
    # containerd ignores these edits.
    "removed-grant": LIMITED,
    "device-rule": LIMITED,
}
# Only the external library has these variables.
WITH_EXTERNAL_LIBRARY = {
    "same-variable": "both tried to set env VGPU_CONTAINER_NAME",
    "changed-control": "CUDA_SM_CONTROLLER is 'auto', but its limits need ''. Another NRI plugin",
    "removed-control": LIMITED,
}
BEFORE_OURS = {
    "same-mount": "would hide",
    "replaced-mount": "would hide",
    "removed-grant": "created-without-nri",
}
IGNORED_BY_1_7 = {"removed-preload": LIMITED, "cdi-gpu": LIMITED, "cdi-share": LIMITED}
WITH_NRI_0_11 = {"same-variable": "both tried to set Env VGPU_CONTAINER_NAME", "device-rule": "Another NRI plugin"}


class SecondPlugin:
    """Responds to CreateContainer with the edits for the container's name."""

    def __init__(self, edits: Mapping[str, nri.ContainerAdjustment]) -> None:
        self._edits = edits
        self.position = "before"

    def respond(self, request: Request) -> Response:
        if request.method == "Configure":
            return Response(payload=nri.ConfigureResponse(events=1 << (nri.CREATE_CONTAINER - 1)).SerializeToString())
        if request.method != "CreateContainer":
            return Response()
        container = nri.CreateContainerRequest.FromString(request.payload).container
        if any(mount.destination == "/etc/vgpu-manager/registry" for mount in container.mounts):
            self.position = "after"
        return Response(payload=nri.CreateContainerResponse(adjust=self._edits.get(container.name)).SerializeToString())


# In NRI, a minus before a name or a path removes the entry.
def env(*names: str, value: str = "") -> nri.ContainerAdjustment:
    return nri.ContainerAdjustment(env=[nri.KeyValue(key=name, value=value) for name in names])


def mounts(*places: str, source: Path) -> nri.ContainerAdjustment:
    return nri.ContainerAdjustment(
        mounts=[nri.Mount(destination=place, source=str(source), type="bind", options=["bind", "ro"]) for place in places]
    )


def cdi(*names: str) -> nri.ContainerAdjustment:
    return nri.ContainerAdjustment(CDI_devices=[nri.CDIDevice(name=name) for name in names])


async def make_edits(node: VgpuNode, claim: Manifest, empty: Path) -> dict[str, nri.ContainerAdjustment]:
    gpu = {"path": "/dev/nvidia3", "type": "c", "major": 195, "minor": 3}
    devices = [{"name": "3", "containerEdits": {"deviceNodes": [gpu]}}]
    spec = {"cdiVersion": "0.5.0", "kind": "management.nvidia.com/gpu", "devices": devices}
    (node.containerd.cdi_dir / "management.json").write_text(json.dumps(spec))
    neighbour = await node.prepare(Share(request="gpu", device="vgpu-5"), name="neighbour")
    (grant,) = node.grant_env(claim, "gpu")
    return {
        "unrelated": nri.ContainerAdjustment(env=env("COLOR", value="red").env, mounts=mounts("/data", source=empty).mounts),
        "same-mount": mounts(CONFIG, source=empty),
        "replaced-mount": mounts(f"-{CONFIG}", CONFIG, source=empty),
        "removed-preload": mounts("-/etc/ld.so.preload", source=empty),
        "private-mount": mounts("/data", source=node.stack.node.manager_dir),
        "same-variable": env("VGPU_CONTAINER_NAME", value="other"),
        "changed-control": env("CUDA_SM_CONTROLLER", value="auto"),
        "removed-control": env("-CUDA_SM_SHARED_BUCKET"),
        "visible-devices": env("NVIDIA_VISIBLE_DEVICES", value="all"),
        "emptied-grant": env(grant),
        "removed-grant": env(f"-{grant}"),
        "device": nri.ContainerAdjustment(linux={"devices": [gpu]}),
        "device-rule": nri.ContainerAdjustment(
            linux={"resources": {"devices": [{"allow": True, "type": "c", "major": {"value": 195}, "access": "rwm"}]}}
        ),
        "cdi-gpu": cdi("management.nvidia.com/gpu=3"),
        "cdi-share": cdi(*node.spec(neighbour).cdi_devices),
    }


async def outcome(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> str:
    """LIMITED, the runtime's error, or what a container has that started without its limits."""
    try:
        spec = replace(spec, add_capabilities=("MKNOD",))
        container = await node.cri.create_container(pod, spec)
        if reason := await start_error(node, pod, spec, container):
            return reason
        seen = await node.cri.sh(
            container,
            "mknod /dev/other c 195 3; echo $(cat /etc/ld.so.preload) $(env | grep -c ^VGPU_GRANT_) "
            "$NVIDIA_VISIBLE_DEVICES $CUDA_SM_SHARED_BUCKET $CUDA_SM_CONTROLLER",
        )
        found = (seen, await node.slices(container), await open_error(node.cri, container, "/dev/other"))
    except GRPCError as error:
        return str(error.message)
    finally:
        for entry in await node.cri.list():
            await node.cri.remove(entry.id)
    settings = " TRUE" if node.stack.dra.environment.get("VGPU_LIBRARY") == "external" else ""
    limited = (f"/etc/vgpu-manager/driver/libvgpu-control.so 1 void{settings}\n", HALF, DENIED)
    return LIMITED if found == limited else f"started with {found}"


@pytest.mark.parametrize("position", ["before", "after"])
async def test_container_starts_with_its_limits_or_not_at_all(
    node: VgpuNode, claim: Manifest, position: str, tmp_path: Path, is_crio: bool
) -> None:
    await check_outcomes(node, claim, position, tmp_path, EXPECTED, is_crio=is_crio)


@pytest.mark.usefixtures("external")
@pytest.mark.parametrize("position", ["before", "after"])
async def test_container_starts_with_the_external_librarys_variables_or_not_at_all(
    node: VgpuNode, claim: Manifest, position: str, tmp_path: Path, is_crio: bool
) -> None:
    await check_outcomes(node, claim, position, tmp_path, WITH_EXTERNAL_LIBRARY, is_crio=is_crio)


async def check_outcomes(
    node: VgpuNode, claim: Manifest, position: str, empty: Path, usual: dict[str, str], *, is_crio: bool
) -> None:
    edits = {name: edit for name, edit in (await make_edits(node, claim, empty)).items() if name in usual}
    plugin, index = SecondPlugin(edits), {"before": "00", "after": "10"}[position]
    expected = usual | (BEFORE_OURS if position == "before" else {})
    expected |= IGNORED_BY_1_7 if node.containerd.version_text.startswith("containerd 1.7") else {}
    if node.containerd.version_text.startswith(("containerd 2.4", "cri-o")):
        expected |= WITH_NRI_0_11 | ({"same-mount": f"both tried to set Mounts {CONFIG}"} if position == "after" else {})
    pod = await node.run_pod()

    async with RecordingPlugin(node.containerd.nri_socket, answer=plugin.respond, name="second", index=index):
        await node.restart(node.stack.nri)  # our index is 00 too, and of two equal ones the earlier connection is called first
        found = {}
        for name in list(edits):
            found[name] = await outcome(node, pod, node.spec(claim, name=name))
            if is_crio and "both tried" in found[name]:
                # CRI-O does not report that the creation failed, so the partition stays until the container's next attempt.
                assert node.partitions(claim) == [f"{pod.spec.uid}_{name}"]
                del edits[name]
                assert await outcome(node, pod, node.spec(claim, name=name, attempt=1)) == LIMITED
        await assert_correct_container_works(node, claim, pod)

    assert plugin.position == position
    assert {name: text for name, text in found.items() if expected[name] not in text} == {}


@pytest.mark.usefixtures("external")
async def test_variables_of_the_pod_are_overridden_and_not_taken_for_a_plugins(node: VgpuNode, claim: Manifest) -> None:
    spec = node.spec(claim, env={"NVIDIA_VISIBLE_DEVICES": "all", "CUDA_SM_CONTROLLER": "auto", "CUDA_SM_SHARED_BUCKET": ""})

    assert await outcome(node, await node.run_pod(), spec) == LIMITED
