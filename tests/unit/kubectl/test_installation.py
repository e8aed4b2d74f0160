"""Finding the installation's namespace, and `kubectl vgpu version`."""

import json

import pytest

from vgpu_kubectl.commands.bundle.contents import collect
from vgpu_kubectl.commands.doctor.policy.webhook_checks import Webhook, validate_probe
from vgpu_kubectl.commands.version import version
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.model.services import read_use
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state import __version__
from vgpu_testkit.kubectl.documents import Object, our_pod
from vgpu_testkit.kubectl.in_process import json_output, opened_api
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import EVENT, NOTEBOOK, USE, Terminal
from vgpu_testkit.messages import Mentions


def pod_in(namespace: str, service: str = "monitor", *, image: str = "vgpu:1.0") -> Object:
    pod = our_pod(service, node="node-a", port=9405)
    pod["metadata"]["namespace"] = namespace
    pod["metadata"]["labels"]["app.kubernetes.io/part-of"] = "vgpu-manager"
    pod["spec"]["containers"][0]["image"] = image
    return pod


def daemon_set_of(service: str) -> Object:
    template = pod_in("gpu", service)
    return {"metadata": template["metadata"], "spec": {"template": template}}


def namespace_of(terminal: Terminal) -> str:
    with opened_api(terminal) as api:
        return find_installation(api)


@pytest.mark.parametrize(
    ("with_pods", "bound", "expected"),
    [
        (["gpu"], [], "gpu"),
        (["copy", "gpu"], ["gpu"], "gpu"),
        (["copy", "vgpu-manager"], [], "vgpu-manager"),
        (["gpu"], ["deleted"], "gpu"),
        ([], ["gpu"], "gpu"),
        ([], [], "vgpu-manager"),
    ],
)
def test_namespace_is_found(terminal: Terminal, with_pods: list[str], bound: list[str], expected: str) -> None:
    terminal.objects["pods"] = [pod_in(namespace) for namespace in with_pods]
    subjects = [{"namespace": namespace} for namespace in bound]
    terminal.objects["clusterrolebindings"] = [{"metadata": {"name": "vgpu-manager"}, "subjects": subjects}]

    assert namespace_of(terminal) == expected


def test_binding_of_the_device_plugin_takes_precedence_over_labels(terminal: Terminal) -> None:
    terminal.objects["pods"] = [pod_in("gpus"), pod_in("a-tenant")]
    binding = {"metadata": {"name": "vgpu-device-plugin-pools"}, "subjects": [{"namespace": "gpus"}]}
    terminal.objects["clusterrolebindings"] = [binding]

    assert namespace_of(terminal) == "gpus"


def test_tenant_cannot_hide_the_installation_behind_a_full_page(terminal: Terminal) -> None:
    terminal.objects["pods"] = [*[pod_in("a-tenant")] * 500, pod_in("gpus")]

    with pytest.raises(ApiFailed, match=r"\(a-tenant, gpus\); set KUBECTL_VGPU_NAMESPACE"):
        namespace_of(terminal)


def test_variable_resolves_an_ambiguity(terminal: Terminal, monkeypatch: pytest.MonkeyPatch) -> None:
    terminal.objects["pods"] = [pod_in("a"), pod_in("b")]
    with pytest.raises(ApiFailed, match=r"\(a, b\); set KUBECTL_VGPU_NAMESPACE"):
        namespace_of(terminal)

    monkeypatch.setenv("KUBECTL_VGPU_NAMESPACE", "b")
    assert namespace_of(terminal) == "b"

    monkeypatch.setenv("KUBECTL_VGPU_NAMESPACE", "a/b")
    with pytest.raises(ApiFailed, match="KUBECTL_VGPU_NAMESPACE: 'a/b' is not a valid namespace"):
        namespace_of(terminal)


def test_shared_namespace_yields_usage_and_a_bundle_without_other_pods(terminal: Terminal) -> None:
    terminal.objects |= {"pods": [pod_in("default"), NOTEBOOK], "events": [EVENT]}
    path = proxied("monitor", 9405, "usage")
    terminal.answers[path.replace("vgpu-manager", "default")] = terminal.answers.pop(path)

    with opened_api(terminal) as api:
        assert read_use(api, "node-a", timeout_s=600) == USE
        files = dict(collect(api, ""))

    assert [pod["metadata"]["name"] for pod in json.loads(files["services/pods.json"])] == ["monitor"]
    assert files["services/events.json"] == b"[]"


def test_user_of_one_namespace_finds_only_an_installation_there(terminal: Terminal) -> None:
    terminal.objects["pods"] = [pod_in("default")]
    assert terminal.type("version", hidden=["pods"]).stdout == Mentions("Namespace: default", "1.0 (image tag)", "node-a")

    terminal.objects["pods"] = [pod_in("gpu")]
    assert terminal.type("version", hidden=["pods"]).stderr == Mentions("cannot list", "KUBECTL_VGPU_NAMESPACE")


def test_version_falls_back_to_the_image_tag(terminal: Terminal) -> None:
    images = {"dra-plugin": "vgpu:latest", "monitor": "host:5000/vgpu:0.0.9@sha256:ab", "webhook": "host:5000/vgpu@sha256:ab"}
    terminal.objects["pods"] = [pod_in("vgpu-manager", service, image=image) for service, image in images.items()]
    terminal.answers[proxied("dra-plugin", 9405, "metrics")] = 'vgpu_ready 1.0\nvgpu_build_info{version="2.3.4"} 1.0\n'
    terminal.answers[proxied("monitor", 9405, "metrics")] = "vgpu_ready 1.0\n"

    found = [
        (service["service"], service["version"], service["source"]) for service in json_output(terminal, version)["services"]
    ]

    assert found == [("dra-plugin", "2.3.4", "metrics"), ("monitor", "0.0.9", "image"), ("webhook", None, "image")]


@pytest.mark.parametrize(
    ("arguments", "code", "output"),
    [
        ("--version", 0, f"kubectl vgpu {__version__}\n"),
        ("version --client --context=unknown", 0, f"Client version: {__version__}\n"),
        ("version --context=unknown -o json", 1, f'{{\n  "client": "{__version__}"\n}}\n'),
    ],
)
def test_client_version_needs_no_cluster(terminal: Terminal, arguments: str, code: int, output: str) -> None:
    shown = terminal.type(*arguments.split())

    assert (shown.returncode, shown.stdout) == (code, output)


@pytest.mark.parametrize(("arguments", "fact"), [((), "advertises no GPUs"), (("--kind=share",), "serves no claims")])
def test_selftest_fails_if_device_plugin_has_nothing_to_test(terminal: Terminal, arguments: tuple[str, ...], fact: str) -> None:
    terminal.objects |= {"pods": [pod_in("gpu", "device-plugin")], "daemonsets": [daemon_set_of("device-plugin")]}
    terminal.objects["resourceslices"] = []

    shown = terminal.type("selftest", *arguments)

    assert (shown.returncode, shown.stdout.splitlines()[0]) == (1, Mentions("FAIL  pod", "only device-plugin", fact))


def test_selftest_fails_if_dra_plugin_is_installed_but_does_not_run(terminal: Terminal) -> None:
    terminal.objects |= {"pods": [pod_in("gpu", "device-plugin")], "daemonsets": [daemon_set_of("dra-plugin")]}

    assert terminal.type("selftest").stdout == Mentions("FAIL", "only device-plugin", "kubectl vgpu doctor")


def test_doctor_fails_without_an_installation(terminal: Terminal) -> None:
    terminal.objects |= {"pods": [], "daemonsets": [], "deviceclasses": []}

    shown = terminal.type("doctor")

    assert (shown.returncode, shown.stdout) == (1, Mentions("neither dra-plugin nor device-plugin", "setup.md"))


@pytest.mark.parametrize(
    ("rejection", "verdict"),
    [
        (None, "wrong"),
        ('admission webhook "claims.manager.nvidia.com" denied the request: invalid', "ok"),
        ('failed calling webhook "memory-budget.manager.nvidia.com": Post "https://host/SECRET": tls: bad certificate', "wrong"),
        ('admission webhook "policy.example.com" denied the request: no label', "note"),
        ('resourceclaims is forbidden: User "jane" cannot create resource', "note"),
    ],
)
def test_only_our_own_rejection_proves_that_the_webhook_works(rejection: str | None, verdict: str) -> None:
    webhook = Webhook(
        namespace="gpu", deployment={}, service={}, endpoint_slices=(), validating={}, mutating={}, has_legacy_role=False
    )

    finding = validate_probe(webhook, rejection)

    assert (finding.verdict, "SECRET" in finding.said) == (verdict, False)
