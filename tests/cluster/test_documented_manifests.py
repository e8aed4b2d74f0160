"""The manifests in the manual, those of other stacks too: pods have the limits that they name."""

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.cluster.vgpu.deployment import UNASKED
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Namespace
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.cluster.vgpu.webhook import changes_old_names, converts_short_form
from vgpu_testkit.containerd.vgpu_node import IMAGE, Slice
from vgpu_testkit.examples import yaml_blocks

_ROOT = Path(__file__).parents[2]
_OLD_NAMES = _ROOT / "deploy/kustomize/components/old-names"


@pytest.fixture
def old_names(vgpu: VgpuCluster) -> Iterator[None]:
    """In the test, `components/old-names` is installed, and the default namespace is not exempt."""
    manifests = [f"--filename={_OLD_NAMES / name}" for name in ("admission.yaml", "rbac.yaml")]
    kubectl(vgpu.cluster, "label", "namespace", "default", f"{UNASKED}-")
    (patch,) = yaml.safe_load((_OLD_NAMES / "kustomization.yaml").read_text())["patches"]
    patch_policy = ("patch", "validatingadmissionpolicy", patch["target"]["name"], "--type=json", "--patch")
    kubectl(vgpu.cluster, *patch_policy, patch["patch"])
    kubectl(vgpu.cluster, "apply", *manifests)
    wait_until(partial(changes_old_names, vgpu.cluster), "the API server asks the webhook")
    yield
    kubectl(vgpu.cluster, "delete", *manifests)
    kubectl(vgpu.cluster, *patch_policy, patch["patch"].replace('"true"', '"false"'))
    kubectl(vgpu.cluster, "label", "namespace", "default", f"{UNASKED}=off")


@pytest.fixture
def short_form(vgpu: VgpuCluster) -> Iterator[None]:
    """In the test, the default namespace is not exempt."""
    kubectl(vgpu.cluster, "label", "namespace", "default", f"{UNASKED}-")
    wait_until(partial(converts_short_form, vgpu.cluster), "the API server calls the webhook")
    yield
    kubectl(vgpu.cluster, "label", "namespace", "default", f"{UNASKED}=off")


@pytest.mark.usefixtures("old_names")
@pytest.mark.parametrize(
    ("page", "expected"),
    [
        ("docs/migrate/from-hami.md", Slice(memory_bytes=8 * GIB, cores_percent=30)),
        ("docs/migrate/from-vgpu-manager.md", Slice(memory_bytes=1 * GIB, cores_percent=10)),
    ],
)
def test_the_limits_of_another_stack_give_the_same_share_as_they_are_and_in_the_short_form(
    namespace: Namespace, page: str, expected: Slice
) -> None:
    names = ("legacy", "rewritten")
    container = {"name": "main", "image": IMAGE, "command": ["/bin/sh", "-c", SLEEP]}

    for name, (limits,) in zip(names, yaml_blocks(page), strict=True):
        namespace.create({"metadata": {"name": name}, "spec": {"containers": [container | limits]}})

    namespace.wait_running(*names)
    assert [list(namespace.slices_now(name).values()) for name in names] == [[expected], [expected]]


@pytest.mark.usefixtures("old_names")
def test_installed_webhook_has_the_permissions_to_report_quota_usage(
    namespace: Namespace, request: pytest.FixtureRequest
) -> None:
    api, quotas = namespace.vgpu.cluster.api, "/api/v1/namespaces/default/resourcequotas"
    api.create(quotas, {"metadata": {"name": "gpus"}, "spec": {"hard": {"limits.nvidia.com/gpumem": 4000}}})
    request.addfinalizer(partial(api.delete, f"{quotas}/gpus"))
    container = {"name": "main", "image": "none", "resources": {"limits": {"nvidia.com/gpumem": 1024}}}
    gated = {"metadata": {"name": "gated"}, "spec": {"containers": [container], "schedulingGates": [{"name": "test"}]}}
    wait_until(lambda: not denial(api, "POST", PODS, gated), "the API server knows the patched policy")

    namespace.create(gated)

    api.wait_for(f"{quotas}/gpus", lambda quota: quota["status"].get("used") == {"limits.nvidia.com/gpumem": "1024"})


@pytest.mark.usefixtures("short_form")
def test_the_pod_of_the_quickstart_sees_a_gpu_with_4_gib(namespace: Namespace, tmp_path: Path) -> None:
    manifest = tmp_path / "first.yaml"
    page = (_ROOT / "docs/quickstart.md").read_text()
    manifest.write_text("---\n".join(re.findall(r"^```yaml\n(.*?)^```", page, re.M | re.S)))

    namespace.apply(manifest)

    namespace.wait_running("first")
    assert "0MiB /   4096MiB" in namespace.inside("first", "nvidia-smi")
