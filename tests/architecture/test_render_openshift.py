"""Our pods, examples and recipes in a fake of OpenShift's admission: each is admitted, by an SCC with no unneeded permission."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from vgpu_testkit import openshift
from vgpu_testkit.helm import Object, enabled, parse_objects, template
from vgpu_testkit.openshift import FIRST_UID, Rejected, admit

pytestmark = pytest.mark.render

ROOT = Path(__file__).parents[2]
NAMESPACE = "gpus"
SCC = "SecurityContextConstraints"
# The components before the platform. Together they have every component that adds a pod or changes a pod's needs.
CASES = [
    "",
    "library-set device-plugin mps gpu-operator",
    "library-set device-plugin gpu-hotplug monitor-virtual-memory driver-memory-limits shared-loads gds gpu-labels",
    "device-plugin privileged-device-plugin without-nri",
    "device-plugin mps gpu-hotplug monitor-virtual-memory without-nvidia-runtime",
    "device-plugin simulated-gpus",
]
# These fields cannot be removed from an SCC, so the test replaces them with those of restricted-v2.
STRATEGIES = ("runAsUser", "seLinuxContext")


@pytest.fixture(scope="module", params=[(tool, case) for tool in ("kustomize", "helm") for case in CASES], ids=" ".join)
def objects(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Object]:
    tool, case = request.param
    components = [*case.split(), "openshift"]
    if tool == "kustomize":
        return _kustomize(tmp_path_factory.mktemp("overlay"), "production", components)
    return template(enabled(*components))


def test_only_pods_with_host_paths_need_an_scc_of_ours(objects: dict[str, Object]) -> None:
    admitted = {key: _admit(objects, pod) for key, pod in _pods(objects).items()}

    own = {key: f"{key.partition('/')[2]}-host".replace("library", "manager") for key in admitted if key.startswith("DaemonSet")}
    others = dict.fromkeys(
        admitted.keys() & {"Deployment/vgpu-webhook", "Pod/vgpu-test", "Job/vgpu-uninstall-check"}, "restricted-v2"
    )
    assert {key: pod["metadata"]["annotations"]["openshift.io/scc"] for key, pod in admitted.items()} == own | others
    assert {key for key in objects if key.startswith(SCC)} == {f"{SCC}/{name}" for name in own.values()}
    assert admitted["Deployment/vgpu-webhook"]["spec"]["containers"][0]["securityContext"]["runAsUser"] == FIRST_UID


def test_each_account_may_use_only_its_own_scc(objects: dict[str, Object]) -> None:
    accounts = [
        "default",
        *(manifest["metadata"]["name"] for manifest in objects.values() if manifest["kind"] == "ServiceAccount"),
    ]

    for account in accounts:
        names = [manifest["metadata"]["name"] for manifest in openshift.usable(objects.values(), account, NAMESPACE)]
        assert names == ["restricted-v2", *([f"{account}-host"] if f"DaemonSet/{account}" in objects else [])]


def test_each_permission_of_an_scc_is_needed(objects: dict[str, Object]) -> None:
    for key, scc in ((key, manifest) for key, manifest in objects.items() if manifest["kind"] == SCC):
        narrower = dict(_narrower(scc))

        assert len(narrower) >= 5
        assert [name for name, fields in narrower.items() if _admits_all(objects | {key: scc | fields})] == [], key


def test_an_scc_restricts_all_that_its_pods_leave_unused(objects: dict[str, Object]) -> None:
    for scc in (manifest for manifest in objects.values() if manifest["kind"] == SCC):
        assert scc["seLinuxContext"] == {"type": "MustRunAs", "seLinuxOptions": {"type": "spc_t", "level": "s0"}}
        assert scc["runAsUser"]["type"] in ("MustRunAs", "MustRunAsRange")
        assert scc["requiredDropCapabilities"] == ([] if scc["allowPrivilegedContainer"] else ["ALL"])
        assert (scc["priority"], scc.keys() & {"users", "groups"}) == (0, set())


def test_a_component_after_the_overlay_extends_the_scc(tmp_path: Path) -> None:
    objects = _kustomize(tmp_path, "openshift", ["library-set", "gpu-hotplug", "monitor-virtual-memory"])

    assert _admits_all(objects)
    assert objects[f"{SCC}/vgpu-manager-host"]["allowedCapabilities"] == ["KILL", "MKNOD"]


def test_the_scc_of_the_chart_allows_extra_volumes() -> None:
    objects = template(enabled("openshift") | {"monitor": {"extraVolumes": [{"name": "own", "secret": {"secretName": "own"}}]}})

    assert objects[f"{SCC}/vgpu-monitor-host"]["volumes"] == ["hostPath", "secret"]


def test_the_hooks_need_no_component_so_that_helm_can_print_its_warning() -> None:
    objects = template({})

    admitted = [key for key in _pods(objects) if _admits_all({key: objects[key]})]

    assert sorted(admitted) == ["Job/vgpu-label-namespace", "Job/vgpu-uninstall-check", "Pod/vgpu-test"]


def test_the_examples_and_recipes_fit_the_default_scc() -> None:
    files = [*ROOT.glob("examples/**/*.yaml"), *ROOT.glob("recipes/**/*.yaml")]
    specs = [spec for file in files for spec in _pod_specs(list(yaml.safe_load_all(file.read_text())))]

    users = {
        container["securityContext"]["runAsUser"] for spec in specs for container in admit({"spec": spec})["spec"]["containers"]
    }

    assert len(specs) >= 15
    assert users == {FIRST_UID}


def _kustomize(folder: Path, overlay: str, components: list[str]) -> dict[str, Object]:
    root = os.path.relpath(ROOT / "deploy/kustomize", folder)
    lists = {"resources": [f"{root}/overlays/{overlay}"], "components": [f"{root}/components/{name}" for name in components]}
    (folder / "kustomization.yaml").write_text(json.dumps({"namespace": NAMESPACE, **lists}))
    return parse_objects(subprocess.check_output([ROOT / "deploy/render.sh", folder], text=True))


def _pods(objects: dict[str, Object]) -> dict[str, Object]:
    kinds = ("DaemonSet", "Deployment", "Job", "Pod")
    return {key: manifest["spec"].get("template", manifest) for key, manifest in objects.items() if manifest["kind"] in kinds}


def _admit(objects: dict[str, Object], pod: Object) -> Object:
    return admit(pod, openshift.usable(objects.values(), pod["spec"].get("serviceAccountName", "default"), NAMESPACE))


def _admits_all(objects: dict[str, Object]) -> bool:
    try:
        for pod in _pods(objects).values():
            _admit(objects, pod)
    except Rejected:
        return False
    return True


def _narrower(scc: Object) -> Iterator[tuple[str, Object]]:
    """Each permission of the SCC, with the fields that remove it."""
    yield from ((field, {field: False}) for field, value in scc.items() if field.startswith("allow") and value is True)
    for field in ("allowedCapabilities", "seccompProfiles", "volumes"):
        for item in set(scc[field]) - {"hostPath"}:  # allowHostDirVolumePlugin decides that one
            yield item, {field: [entry for entry in scc[field] if entry != item]}
    if "uidRangeMax" in (user := scc["runAsUser"]):
        yield "first UID", {"runAsUser": user | {"uidRangeMin": user["uidRangeMin"] + 1}}
        yield "last UID", {"runAsUser": user | {"uidRangeMax": user["uidRangeMax"] - 1}}
    yield from ((field, {field: openshift.RESTRICTED[field]}) for field in STRATEGIES)


def _pod_specs(node: object) -> Iterator[Object]:
    if isinstance(node, dict) and isinstance(node.get("containers"), list):  # a chart's values can have a mapping there
        yield node
    elif isinstance(node, dict | list):
        children = node.values() if isinstance(node, dict) else node
        for child in children:
            yield from _pod_specs(child)
