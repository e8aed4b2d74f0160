"""A pod that requested a share has it or is rejected, whatever other webhooks and Kubernetes' admission plugins do."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.second_webhook import SEEN, Behaviour, second_webhook
from vgpu_testkit.cluster.vgpu.pods import TEMPLATES, claim_spec, delete_pods_and_templates, request
from vgpu_testkit.cluster.vgpu.webhook import webhook
from vgpu_testkit.messages import Mentions

MEMORY, GPUMEM, GPU = "manager.nvidia.com/memory", "nvidia.com/gpumem", "nvidia.com/gpu"
_FORMS = ({MEMORY: "3Gi"}, {GPUMEM: "3072"})
_OLD_NAMES = Path(__file__).parents[2] / "deploy/kustomize/components/old-names/admission.yaml"
_LIMIT_RANGES = "/api/v1/namespaces/default/limitranges"


@pytest.fixture(scope="module", autouse=True)
def converting(running_cluster: Cluster) -> Iterator[None]:
    """The webhook as a process, with the policies of base and of components/old-names."""
    _, *documents = yaml.safe_load_all(_OLD_NAMES.read_text())
    policy = {"apiVersion": "v1", "kind": "List", "items": documents}
    limits = {"f:resources": {"f:limits": {f"f:{GPUMEM}": {}}}}
    fields = {"fieldsType": "FieldsV1", "fieldsV1": {"f:spec": {"f:containers": {'k:{"name":"main"}': limits}}}}
    stripped = pod({})
    stripped["metadata"]["managedFields"] = [{"manager": "test", "operation": "Update", "apiVersion": "v1", **fields}]
    assert kubectl(running_cluster, "create", "--filename=-", document=policy) == ""
    try:
        with webhook(running_cluster):
            wait_until(
                lambda: "old-names" in kubectl(running_cluster, "create", "--dry-run=server", "-f-", document=stripped),
                "the API server enforces the policy",
            )
            yield
    finally:
        kubectl(running_cluster, "delete", "--filename=-", document=policy)


@pytest.fixture(autouse=True)
def clean_namespace(cluster: Cluster) -> Iterator[None]:
    yield
    delete_pods_and_templates(cluster)


def kubectl(cluster: Cluster, *arguments: str, document: Object | None = None) -> str:
    """The warnings and errors."""
    command = [str(cluster.kubectl), f"--kubeconfig={cluster.admin_kubeconfig}", *arguments]
    return subprocess.run(command, input=json.dumps(document), capture_output=True, text=True, check=False).stderr


def box(name: str, limits: Object) -> Object:
    return {"name": name, "image": "none", "resources": {"limits": limits, "requests": {"cpu": "10m"}}}


def pod(limits: Object, *others: Object, name: str = "app", **spec: object) -> Object:
    spec |= {"containers": [box("main", limits), *others], "schedulingGates": [{"name": "test"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def shares(cluster: Cluster, stored: Object) -> dict[str, list[str]]:
    """The memory of each container's claims. No claim is unused, and no container has an amount of a GPU resource."""
    spec, memory = stored["spec"], {}
    for entry in spec.get("resourceClaims", ()):
        (asked,) = cluster.api.get(f"{TEMPLATES}/{entry['resourceClaimTemplateName']}")["spec"]["spec"]["devices"]["requests"]
        memory[entry["name"]] = asked["exactly"]["capacity"]["requests"]["memory"]
    resources = {
        container["name"]: container["resources"] for container in (*spec.get("initContainers", ()), *spec["containers"])
    }
    assert {claim["name"] for requirements in resources.values() for claim in requirements.get("claims", ())} == memory.keys()
    assert {amount for requirements in resources.values() for amount in requirements.get("limits", {}).values()} <= {"0"}
    return {name: [memory[claim["name"]] for claim in requirements.get("claims", ())] for name, requirements in resources.items()}


def rejection(cluster: Cluster, document: Object) -> str:
    with pytest.raises(ApiError) as raised:
        cluster.api.create(PODS, document)
    return str(raised.value)


@contextmanager
def limit_range(cluster: Cluster, defaults: Object) -> Iterator[None]:
    def is_applied() -> bool:
        return "kubernetes.io/limit-ranger" in cluster.api.create(f"{PODS}?dryRun=All", pod({}, name="probe"))["metadata"].get(
            "annotations", ()
        )

    rule = {"type": "Container", "default": defaults}
    cluster.api.create(_LIMIT_RANGES, {"metadata": {"name": "gpus"}, "spec": {"limits": [rule]}})
    try:
        wait_until(is_applied, "the API server applies the LimitRange")
        yield
    finally:
        cluster.api.delete(f"{_LIMIT_RANGES}/gpus")
        wait_until(lambda: not is_applied(), "the API server has forgotten the LimitRange")


@pytest.mark.parametrize("behaviour", [Behaviour.REBUILDS_RESOURCES, Behaviour.OLD_TYPES])
@pytest.mark.parametrize("name", ["a-first", "z-last"])
def test_pod_keeps_its_share_beside_a_webhook_that_drops_claims(cluster: Cluster, name: str, behaviour: Behaviour) -> None:
    with second_webhook(cluster, name, behaviour, operations=("CREATE", "UPDATE")):
        for number, limits in enumerate(_FORMS):
            off = box("off", {**limits, (GPU if GPUMEM in limits else "manager.nvidia.com/count"): "0"})
            document = pod(limits, off, name=f"app-{number}", initContainers=[box("fetch", limits)])

            assert "Error" not in kubectl(cluster, "apply", "--filename=-", document=document)
            document["metadata"]["labels"] = {"applied": "twice"}
            assert kubectl(cluster, "apply", "--filename=-", document=document) == ""

            stored = cluster.api.get(f"{PODS}/app-{number}")
            assert stored["metadata"]["annotations"][SEEN] == behaviour
            assert shares(cluster, stored) == {"fetch": ["3Gi"], "main": ["3Gi"], "off": []}


@pytest.mark.parametrize(
    ("name", "behaviour", "reinvocation"),
    [
        ("z-last", Behaviour.REBUILDS_RESOURCES, "IfNeeded"),
        ("z-last", Behaviour.OLD_TYPES, "IfNeeded"),
        ("z-last", Behaviour.OLD_TYPES_AND_NEW_METADATA, "Never"),
        ("a-first", Behaviour.OVERWRITES_RESOURCES, "Never"),
    ],
)
def test_pod_is_rejected_if_its_share_cannot_be_restored(cluster, name, behaviour, reinvocation) -> None:
    with second_webhook(cluster, name, behaviour, reinvocation=reinvocation):
        errors = [rejection(cluster, pod(limits)) for limits in _FORMS]
        without_gpu = cluster.api.create(PODS, pod({}))

    assert errors == [Mentions("container main", "another mutating webhook")] * 2
    assert without_gpu["metadata"]["annotations"][SEEN] == behaviour


def test_loss_of_a_claim_that_the_author_wrote_is_reported(cluster: Cluster) -> None:
    spec = claim_spec(request("gpu", memory="1Gi", cores="10"))
    cluster.api.create(TEMPLATES, {"metadata": {"name": "own"}, "spec": {"spec": spec}})
    document = pod({}, resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "own"}])
    document["spec"]["containers"][0]["resources"]["claims"] = [{"name": "gpu"}]

    with second_webhook(cluster, "z-last", Behaviour.REBUILDS_RESOURCES):
        assert rejection(cluster, document) == Mentions("container main", "claim gpu", "another mutating webhook")
    with second_webhook(cluster, "z-last", Behaviour.OLD_TYPES):
        assert kubectl(cluster, "create", "-f-", document=document) == Mentions("Warning: claim gpu", "another mutating webhook")


def test_default_of_a_limit_range_does_not_replace_a_dropped_share(cluster: Cluster) -> None:
    with limit_range(cluster, {MEMORY: "1Gi"}), second_webhook(cluster, "z-last", Behaviour.OLD_TYPES):
        stored = cluster.api.create(PODS, pod({MEMORY: "3Gi"}, box("default", {})))

    assert shares(cluster, stored) == {"main": ["3Gi"], "default": ["1Gi"]}


@pytest.mark.parametrize(
    ("defaults", "limits", "opt_out"),
    [
        ({MEMORY: "1Gi", "manager.nvidia.com/cores": "20"}, {MEMORY: "3Gi"}, {MEMORY: "0"}),
        ({MEMORY: "0"}, {MEMORY: "3Gi"}, {}),
        ({GPUMEM: "1024"}, {GPUMEM: "3072"}, {GPU: "0"}),
        ({GPU: "1"}, {GPUMEM: "3072"}, {GPU: "0"}),
        ({"nvidia.com/gpucores": "0"}, {GPUMEM: "3072"}, {GPU: "0"}),
    ],
)
def test_defaults_of_a_limit_range_are_not_taken_for_a_change(cluster, defaults, limits, opt_out) -> None:
    document = pod(limits, box("off", opt_out))
    more_cpu = {"spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": "20m"}}}]}}
    with limit_range(cluster, defaults):
        assert "Error" not in kubectl(cluster, "apply", "--filename=-", document=document)

        errors = [
            kubectl(cluster, "apply", "--filename=-", document=document),
            kubectl(cluster, "label", "pod", "app", "team=a"),
            kubectl(cluster, "patch", "pod", "app", "--subresource=resize", f"--patch={json.dumps(more_cpu)}"),
            kubectl(cluster, "patch", "pod", "app", '--patch={"spec": {"schedulingGates": null}}'),
        ]

    stored = cluster.api.get(f"{PODS}/app")
    assert errors == [""] * 4
    assert shares(cluster, stored) == {"main": ["3Gi"], "off": []}
    assert stored["spec"]["containers"][0]["resources"]["requests"]["cpu"] == "20m"


def test_resize_subresource_does_not_change_a_share_silently(cluster: Cluster) -> None:
    def resized(memory: str) -> str:
        patch = {"spec": {"containers": [{"name": "main", "resources": {"limits": {MEMORY: memory}}}]}}
        return kubectl(cluster, "patch", "pod", "app", "--subresource=resize", f"--patch={json.dumps(patch)}")

    with limit_range(cluster, {MEMORY: "1Gi"}):
        cluster.api.create(PODS, pod({MEMORY: "3Gi"}))

        assert resized("2Gi") == Mentions("cannot change from 3Gi to 2Gi")
        assert resized("1Gi") == Mentions("Warning: container main keeps its share", "kubectl vgpu resize")


@pytest.mark.parametrize("limits", _FORMS)
def test_debug_copy_on_the_same_node_goes_through_the_scheduler(cluster: Cluster, limits: Object) -> None:
    document = pod(limits)
    del document["spec"]["schedulingGates"]
    cluster.api.create(PODS, document)
    cluster.api.create(f"{PODS}/app/binding", {"metadata": {"name": "app"}, "target": {"name": "elsewhere"}})

    with limit_range(cluster, dict.fromkeys(limits, "1024" if GPUMEM in limits else "1Gi")):
        output = kubectl(cluster, "debug", "app", "--copy-to=copy", "--same-node", "--set-image=*=other")

    copy = cluster.api.get(f"{PODS}/copy")
    assert output == Mentions("nodeName elsewhere becomes a node affinity")
    assert ("nodeName" in copy["spec"], shares(cluster, copy)) == (False, {"main": ["3Gi"]})
