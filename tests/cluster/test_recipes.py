"""The application recipes: the API server accepts them, and their pods get the GPUs that they request.

The applications do not run. Each pod has a stand-in for its image and command.
"""

from pathlib import Path

import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Namespace
from vgpu_testkit.containerd.vgpu_node import IMAGE, Slice

_RECIPES = Path(__file__).parents[2] / "recipes"


def _load(file: str, kind: str) -> list[Object]:
    return [document for document in yaml.safe_load_all((_RECIPES / file).read_text()) if document["kind"] == kind]


def _pod_specs() -> dict[str, Object]:
    """KubeSpawner sets the keys of extra_pod_config in the pod's spec, and those of extra_container_config in its container."""
    (vllm,), (ray,) = _load("vllm/vllm.yaml", "Deployment"), _load("ray/raycluster.yaml", "RayCluster")
    specs = {"vllm": vllm["spec"]["template"]["spec"], "ray": ray["spec"]["workerGroupSpecs"][0]["template"]["spec"]}
    for profile in yaml.safe_load((_RECIPES / "jupyterhub/values.yaml").read_text())["singleuser"]["profileList"]:
        if override := profile.get("kubespawner_override"):
            container = {"name": "notebook", "image": IMAGE, **override["extra_container_config"]}
            specs[f"jupyter-{profile['slug']}"] = {"containers": [container], **override["extra_pod_config"]}
    return specs


def _with_stand_in(spec: Object) -> Object:
    """It keeps the claims, but requests no CPU or memory, which a test machine may lack."""
    (container,) = spec["containers"]
    resources = {"claims": container["resources"]["claims"]}
    stand_in = {"name": "main", "image": IMAGE, "command": ["/bin/sh", "-c", SLEEP], "resources": resources}
    return {**spec, "containers": [stand_in]}


def test_pods_of_the_recipes_are_valid_and_get_their_gpus(namespace: Namespace, tmp_path: Path) -> None:
    cluster, specs = namespace.vgpu.cluster, _pod_specs()
    kubectl(cluster, "apply", "--dry-run=server", "-f", str(_RECIPES / "vllm"))
    files = ("vllm/vllm.yaml", "ray/raycluster.yaml", "jupyterhub/templates.yaml")
    templates = tmp_path / "templates.yaml"
    templates.write_text(yaml.safe_dump_all(template for file in files for template in _load(file, "ResourceClaimTemplate")))
    kubectl(cluster, "apply", "-f", str(templates))

    for name, spec in specs.items():
        cluster.api.create(f"{PODS}?dryRun=All&fieldValidation=Strict", {"metadata": {"name": name}, "spec": spec})
        namespace.create({"metadata": {"name": name}, "spec": _with_stand_in(spec)})

    namespace.wait_running(*specs)
    assert {name: list(namespace.slices_now(name).values()) for name in ("vllm", "ray", "jupyter-share")} == {
        "vllm": [Slice(memory_bytes=16 * GIB, cores_percent=25)],
        "ray": [Slice(memory_bytes=16 * GIB, cores_percent=25)],
        "jupyter-share": [Slice(memory_bytes=7 * GIB, cores_percent=10)],
    }
    (whole,) = namespace.claim_of("jupyter-whole")["status"]["allocation"]["devices"]["results"]
    assert whole["device"].startswith("gpu-")
