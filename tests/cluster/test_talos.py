"""On a node with Talos's layout, README's values fail at once with the remedy, and those of the page for Talos work."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_state import __version__
from vgpu_testkit import examples, manual
from vgpu_testkit.cluster.one_node import builds, installed
from vgpu_testkit.cluster.one_node.node import OneNode, running_node
from vgpu_testkit.cluster.one_node.talos import VULKAN_ICD, TalosNode
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.kubectl.live import wait_for_doctor
from vgpu_testkit.used_machine.scene import IMAGE, NODE, UsedMachine, Workload

PAGE = "docs/operate/talos.md"
INSTALL = "helm upgrade --install vgpu dist/vgpu-*.tgz --namespace vgpu-manager"


@pytest.fixture
def node(containerd_program: Path, native: Path, tmp_path: Path) -> Iterator[OneNode]:
    """The node has the images that a real one would pull."""
    with running_node(containerd_program, native, UsedMachine(), TalosNode) as running:
        installed.preload_workload_image(running)
        installed.import_build(running, builds.assemble(tmp_path / "dist", __version__))
        yield running


@pytest.mark.timeout(1200)
def test_readmes_values_fail_at_once_and_the_pages_values_give_a_limited_share(node: OneNode) -> None:
    _, (*objects, _, release), (borrowing,) = examples.yaml_blocks(PAGE)
    node.paste(manual.step_with(PAGE, "kubectl label"))
    installed.apply(node, objects)
    with pytest.raises(CommandFailed, match='violates PodSecurity "baseline'):
        node.shell(f"kubectl run privileged --namespace vgpu-manager --image={IMAGE} --privileged")

    (readmes_values,) = re.findall(r"--set \S+", manual.step_with("README.md", "helm install").script)
    with pytest.raises(CommandFailed, match=f"{NODE} runs Talos, whose /etc is read-only: set components.talos=true"):
        node.shell(f"{INSTALL} --wait {readmes_values}")
    assert node.cluster.api.get("/api/v1/namespaces/vgpu-manager/pods")["items"] == []

    # Argo CD and kustomize have no preflight.
    node.shell(f"{INSTALL} {readmes_values},preflight=false")
    wait_for_doctor(node.cluster, "failed to mkdir", "not adapted to Talos", "components.talos=true", is_good=False)
    node.shell("helm uninstall vgpu --namespace vgpu-manager --wait")

    (node.checkout / "values.json").write_text(json.dumps(release["spec"]["values"] | borrowing))
    node.shell(f"{INSTALL} --values values.json --wait --timeout={release['spec']['timeout']}")
    assert "PASS above-limit" in node.paste(manual.step_with(PAGE, "helm test"))

    installed.apply(node, [Workload(name="media", share_mib=1536, used_mib=0, has_volume=False).deployment()])
    node.wait_ready("media")
    with node.holding({"media": 8192}) as held_mib:
        assert held_mib == {"media": 1536}
    assert "libGLX_nvidia" in node.shell(f"kubectl exec deployment/media -- cat {VULKAN_ICD}")

    installed.apply(node, [Workload(name="llm", share_mib=1024, max_mib=2048, used_mib=0, has_volume=False).deployment()])
    node.wait_ready("llm")
    wait_until(lambda: _most_mib(node, "llm") == 2048, "llm borrows up to its maximum", timeout_s=120)


def _most_mib(node: OneNode, name: str) -> int:
    with node.holding({name: 8192}) as held_mib:
        return held_mib[name]
