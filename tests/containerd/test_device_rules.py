"""The device cgroup lets a container open the device nodes of its own GPU, and no other GPU's."""

import json

import pytest

from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_testkit.containerd.vgpu_node import VgpuNode
from vgpu_testkit.host.device_access import ALLOWED, DENIED, open_error
from vgpu_testkit.node import cdi_specs


@pytest.mark.parametrize("device", ["vgpu-5", "gpu-5"])
async def test_container_opens_its_own_gpu_only(node: VgpuNode, device: str) -> None:
    claim = await node.prepare(Share(request="gpu", device=device))
    container = await node.cri.run_container(await node.run_pod(), node.spec(claim, add_capabilities=("MKNOD",)))
    await node.cri.sh(container, "mknod /dev/nvidia3 c 195 3")
    expected = {"nvidia5": ALLOWED, "nvidiactl": ALLOWED, "nvidia-uvm": ALLOWED, "nvidia-uvm-tools": ALLOWED, "nvidia3": DENIED}

    assert {name: await open_error(node.cri, container, f"/dev/{name}") for name in expected} == expected
    assert await node.cri.sh(container, "stat -c %t:%T /dev/nvidia5 /dev/nvidiactl") == "c3:5\nc3:ff\n"


async def test_wrong_device_rule_in_the_cdi_file_denies_the_gpu(node: VgpuNode, claim: Manifest) -> None:
    file = node.stack.node.cdi_dir / cdi_specs.SHARES
    spec = json.loads(file.read_text())
    for device_node in spec["devices"][0]["containerEdits"]["deviceNodes"]:
        device_node["permissions"] = "r"
    file.with_name("wrong.json").write_text(json.dumps({**spec, "kind": "example.com/wrong"}))
    wrong = node.spec(None, cdi_devices=(f"example.com/wrong={spec['devices'][0]['name']}",))

    container = await node.cri.run_container(await node.run_pod(), wrong)

    assert await open_error(node.cri, container, "/dev/nvidia5") == DENIED
