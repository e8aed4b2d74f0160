"""The Ray recipes under the real KubeRay operator, also in Kueue's queue. Ray itself is a stand-in."""

from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.kuberay import RAY_CLUSTERS, import_ray_image
from vgpu_testkit.cluster.kueue import QUEUED, RECIPE, Kueue
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, TEMPLATES, Namespace

_SHORT_FORM = "short-form/raycluster.yaml"
_WORKERS = f"{PODS}?labelSelector=ray.io/node-type=worker"
_MEMORY = "manager.nvidia.com/gpu-memory"


def _apply(namespace: Namespace, native: Path, file: str, labels: Object) -> str:
    """Creates the recipe's objects, with requests for CPU and memory that fit a test machine. Returns the RayCluster's name."""
    cluster = namespace.vgpu.cluster
    *templates, ray = yaml.safe_load_all((RECIPE.parent / file).read_text())
    for template in templates:
        cluster.api.create(TEMPLATES, template)
    for group in (ray["spec"]["headGroupSpec"], *ray["spec"]["workerGroupSpecs"]):
        (container,) = group["template"]["spec"]["containers"]
        container["resources"]["requests"] = {"cpu": "10m", "memory": "16Mi"}
        import_ray_image(cluster, container["image"], native)
    ray["metadata"]["labels"] = labels
    name: str = cluster.api.create(f"{RAY_CLUSTERS}?fieldValidation=Strict", ray)["metadata"]["name"]
    return name


def _wait_workers(namespace: Namespace, count: int) -> list[str]:
    found = namespace.vgpu.cluster.api.wait_for(_WORKERS, lambda pods: len(pods["items"]) == count, timeout_s=120)
    names = [item["metadata"]["name"] for item in found["items"]]
    namespace.wait_running(*names)
    return names


@pytest.mark.parametrize(("file", "desired_gpus"), [(_SHORT_FORM, "2"), ("ray/raycluster.yaml", "0")])
def test_each_worker_starts_ray_with_one_gpu_and_gets_a_share(
    namespace: Namespace, native: Path, file: str, desired_gpus: str
) -> None:
    api = namespace.vgpu.cluster.api

    name = _apply(namespace, native, file, {})

    for worker in _wait_workers(namespace, 2):
        assert [share.memory_bytes for share in namespace.slices_now(worker, "ray-worker").values()] == [16 * GIB]
        wait_until(lambda: "--num-gpus=1" in api.log("default", worker, container="ray-worker").split(), "Ray has a GPU")  # noqa: B023
    assert len(api.get(CLAIMS)["items"]) == 2
    assert api.get(f"{RAY_CLUSTERS}/{name}")["status"]["desiredGPU"] == desired_gpus


def test_queued_ray_cluster_is_charged_once_and_resumes_after_its_preemption(
    namespace: Namespace, kueue: Kueue, native: Path
) -> None:
    name = _apply(namespace, native, _SHORT_FORM, {**QUEUED, "kueue.x-k8s.io/priority-class": "low"})
    _wait_workers(namespace, 2)
    assert kueue.usage_by_pod_set(name)["gpu"] == {"cpu": "20m", "memory": "32Mi", _MEMORY: "32Gi", "nvidia.com/gpu": "0"}
    job = yaml.safe_load((RECIPE / "short-form.yaml").read_text())
    job["metadata"]["name"] = "urgent"  # Both recipes have the same name, by which the kit finds a Workload.
    job["spec"]["parallelism"] = 4
    job["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["manager.nvidia.com/memory"] = "76Gi"

    kueue.cluster.api.create("/apis/batch/v1/namespaces/default/jobs", job)

    assert kueue.usage("urgent")[_MEMORY] == "304Gi"
    _wait_workers(namespace, 0)

    kubectl(kueue.cluster, "delete", "job", "urgent")

    _wait_workers(namespace, 2)
