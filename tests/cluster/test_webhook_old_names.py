"""Pods that request GPUs by the names of vgpu-manager and HAMi, on a real cluster: they run with the share that they name."""

import uuid
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, STAY, TEMPLATES, Namespace, claim_spec
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.cluster.vgpu.webhook import webhook
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.containerd.vgpu_node import Slice

_MIB = 1 << 20
_ALIASES = Path(__file__).parents[2] / "deploy/kustomize/components/nvidia-device-classes/deviceclasses.yaml"
_DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


@pytest.fixture(scope="module")
def vgpu(processes: VgpuCluster) -> VgpuCluster:
    """Without the webhook of the manifests: that one does not know old names."""
    return processes


@pytest.fixture(scope="module", autouse=True)
def asked(vgpu: VgpuCluster) -> Iterator[None]:
    with webhook(vgpu.cluster):
        yield


def asking(name: str = "main", /, **resources: int) -> Object:
    """A container that requests these resources of nvidia.com, as its author writes it."""
    limits = {f"nvidia.com/{key.replace('_', '-')}": value for key, value in resources.items()}
    return {"name": name, "image": vgpu_node.IMAGE, "command": ["/bin/sh", "-c", STAY], "resources": {"limits": limits}}


def pod(*containers: Object, annotations: Mapping[str, str] | None = None, **spec: Any) -> Object:
    return {
        "metadata": {"name": f"v-{uuid.uuid4().hex[:8]}", "annotations": dict(annotations or {})},
        "spec": {"restartPolicy": "Never", "terminationGracePeriodSeconds": 0, "containers": list(containers), **spec},
    }


def test_a_pod_of_vgpu_manager_runs_with_exactly_its_share(namespace: Namespace) -> None:
    container = asking(vgpu_number=1, vgpu_cores=10, vgpu_memory=1024)

    name = namespace.run(pod(container, schedulerName="vgpu-scheduler"))

    assert list(namespace.slices(name).values()) == [Slice(memory_bytes=GIB, cores_percent=10)]
    assert namespace.pod(name)["spec"]["containers"][0]["resources"] == {"claims": [{"name": "main"}]}


def test_a_pod_of_hami_runs_with_exactly_its_share_of_two_gpus(namespace: Namespace) -> None:
    annotations = {"nvidia.com/use-gputype": "V100,H100"}

    name = namespace.run(pod(asking(gpu=2, gpumem=3000, gpucores=30), annotations=annotations))

    assert list(namespace.slices(name).values()) == [Slice(memory_bytes=3000 * _MIB, cores_percent=30)] * 2


def test_a_percentage_of_the_memory_is_one_of_the_gpu_that_the_pod_gets(namespace: Namespace) -> None:
    name = namespace.run(pod(asking(gpu=1, gpumem_percentage=50, gpucores=30)))

    (given,) = namespace.slices(name).values()
    assert given == Slice(memory_bytes=40539 * _MIB, cores_percent=30)


def test_containers_have_their_own_shares_and_an_init_container_that_of_its_successor(namespace: Namespace) -> None:
    first = asking("prepare", vgpu_number=1, vgpu_cores=60) | {"command": ["true"]}
    containers = (asking("train", vgpu_number=1, vgpu_cores=60), asking("serve", vgpu_memory=2048, vgpu_cores=20))

    name = namespace.run(pod(*containers, initContainers=[first]))

    assert [share.cores_percent for share in namespace.slices(name, "train").values()] == [60]
    assert list(namespace.slices(name, "serve").values()) == [Slice(memory_bytes=2 * GIB, cores_percent=20)]
    assert len(namespace.vgpu.cluster.api.get(CLAIMS)["items"]) == 2


def test_smaller_init_container_runs_on_the_claim_of_the_app_on_the_named_node(namespace: Namespace) -> None:
    api = namespace.vgpu.cluster.api
    first = asking("prepare", gpumem=12000) | {"command": ["true"]}
    without_gpu = asking(gpu=0, gpumem=1000) | {"command": ["/bin/sh", "-c", "sleep 3600"]}
    node = namespace.pod(namespace.run(pod(without_gpu)))["spec"]["nodeName"]

    name = namespace.run(pod(asking(gpumem=16000), initContainers=[first], nodeName=node))

    assert list(namespace.slices(name).values()) == [Slice(memory_bytes=16000 * _MIB, cores_percent=None)]
    assert len(api.get(CLAIMS)["items"]) == 1


def test_gpus_without_a_common_numa_node_do_where_that_was_only_preferred(namespace: Namespace) -> None:
    """The node has four GPUs on each NUMA node."""
    preferred = {"nvidia.com/device-topology-mode": "numa"}

    near = namespace.run(pod(asking(vgpu_number=4, vgpu_cores=10, vgpu_memory=512), annotations=preferred))
    far = namespace.run(pod(asking(vgpu_number=6, vgpu_cores=10, vgpu_memory=512), annotations=preferred))

    assert sorted(namespace.slices(near)) in ([0, 1, 2, 3], [4, 5, 6, 7])
    assert len(namespace.slices(far)) == 6


def test_a_deployment_needs_one_template_and_leaves_no_claims(namespace: Namespace) -> None:
    api = namespace.vgpu.cluster.api
    template = pod(asking(gpu=1, gpumem=1024), restartPolicy="Always")
    template["metadata"] = {"labels": {"app": "old"}}
    api.create(
        _DEPLOYMENTS,
        {
            "metadata": {"name": "old"},
            "spec": {"replicas": 3, "selector": {"matchLabels": {"app": "old"}}, "template": template},
        },
    )
    wait_until(lambda: len(api.get(PODS)["items"]) == 3, "the pods are there")
    names = list(namespace.pods())

    namespace.wait_running(*names)
    assert [list(namespace.slices(pod_name).values()) for pod_name in names] == [
        [Slice(memory_bytes=GIB, cores_percent=None)]
    ] * 3
    assert len(api.get(TEMPLATES)["items"]) == 1
    api.patch(f"{_DEPLOYMENTS}/old", {"spec": {"replicas": 0}})
    wait_until(lambda: not api.get(CLAIMS)["items"], "the claims are gone with their pods", timeout_s=60)
    api.delete(f"{_DEPLOYMENTS}/old")


def test_a_pod_that_is_rejected_later_leaves_no_claim(namespace: Namespace) -> None:
    api = namespace.vgpu.cluster.api

    with pytest.raises(ApiError, match="Unsupported value"):
        namespace.create(pod(asking(vgpu_number=1), restartPolicy="Sometimes"))

    assert api.get(CLAIMS)["items"] == []


def test_a_dry_run_leaves_nothing(namespace: Namespace) -> None:
    api = namespace.vgpu.cluster.api

    made = create_retrying(api, f"{PODS}?dryRun=All", pod(asking(vgpu_number=1, vgpu_cores=17)))

    assert made["spec"]["resourceClaims"][0]["name"] == "main"
    assert api.get(TEMPLATES)["items"] == []


def test_invalid_share_is_rejected_with_a_correction(namespace: Namespace) -> None:
    with pytest.raises(ApiError, match=r"units of 1 MiB.* 8Mi.* 256Mi"):
        namespace.create(pod(asking(gpu=1, gpumem=8)))


def test_the_same_manifest_can_be_applied_again_and_another_one_cannot(namespace: Namespace) -> None:
    api = namespace.vgpu.cluster.api
    name = namespace.create(pod(asking(vgpu_number=1, vgpu_memory=1024), schedulerName="vgpu-scheduler"))
    before = namespace.pod(name)["spec"]

    def apply(memory: int) -> None:
        """What kubectl sends where the pod differs from its manifest."""
        limits = {"nvidia.com/vgpu-number": 1, "nvidia.com/vgpu-memory": memory}
        changed = {"schedulerName": "vgpu-scheduler", "containers": [{"name": "main", "resources": {"limits": limits}}]}
        api.call("PATCH", f"{PODS}/{name}", {"spec": changed}, content_type="application/strategic-merge-patch+json")

    apply(1024)

    assert namespace.pod(name)["spec"]["containers"] == before["containers"]
    with pytest.raises(ApiError, match="pod updates may not change fields"):
        apply(2048)


def test_claim_for_nvidias_device_class_runs_on_a_whole_gpu(namespace: Namespace, request: pytest.FixtureRequest) -> None:
    kubectl(namespace.vgpu.cluster, "create", f"--filename={_ALIASES}")
    request.addfinalizer(partial(kubectl, namespace.vgpu.cluster, "delete", f"--filename={_ALIASES}"))
    selector = {"cel": {"expression": "device.attributes[device.driver].minor == 3"}}
    used = namespace.template(
        claim_spec({"name": "gpu", "exactly": {"deviceClassName": "gpu.nvidia.com", "selectors": [selector]}})
    )
    container = asking() | {"command": ["sleep", "100000"], "resources": {"claims": [{"name": "gpu"}]}}

    name = namespace.run(pod(container, resourceClaims=[{"name": "gpu", **used}]))

    assert [result["device"] for result in namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]] == ["gpu-3"]
