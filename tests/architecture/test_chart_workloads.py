"""The Helm values for scheduling, updates, labels and the webhook's certificate."""

import pytest

from vgpu_state import __version__
from vgpu_testkit.helm import CHART, DRAIN_TOLERATIONS, HOLD_TOLERATION, Object, enabled, helm, template

pytestmark = pytest.mark.render

ALL = enabled("device-plugin", "mps", "library-set")
WORKLOADS = {
    "draPlugin": "vgpu-manager",
    "monitor": "vgpu-monitor",
    "webhook": "vgpu-webhook",
    "devicePlugin": "vgpu-device-plugin",
    "mps": "vgpu-mps",
    "librarySet": "vgpu-library",
}


def _workloads(objects: Object) -> dict[str, Object]:
    return {
        manifest["metadata"]["name"]: manifest["spec"]
        for manifest in objects.values()
        if manifest["kind"] in ("DaemonSet", "Deployment")
    }


def _of_pods(objects: Object, field: str) -> Object:
    return {name: spec["template"]["spec"].get(field) for name, spec in _workloads(objects).items()}


def _affinity(key: str) -> Object:
    terms = {"nodeSelectorTerms": [{"matchExpressions": [{"key": key, "operator": "Exists"}]}]}
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}


def _scheduling(word: str) -> Object:
    tolerations = [{"key": word, "operator": "Exists"}]
    return {"nodeSelector": {"pool": word}, "affinity": _affinity(word), "tolerations": tolerations, "priorityClassName": word}


def _scheduled(word: str) -> Object:
    """The fields of a pod whose values are `_scheduling(word)`."""
    drains = [] if word == "vgpu-webhook" else DRAIN_TOLERATIONS
    return _scheduling(word) | {"tolerations": [{"key": word, "operator": "Exists"}, HOLD_TOLERATION, *drains]}


def test_a_workload_s_own_scheduling_values_replace_the_common_ones() -> None:
    own = {value: ALL.get(value, {}) | _scheduling(name) for value, name in WORKLOADS.items()}

    objects = template(ALL | _scheduling("common") | own)

    expected = {name: _scheduled(name) for name in WORKLOADS.values()}
    expected["vgpu-webhook"]["nodeSelector"]["kubernetes.io/os"] = "linux"
    for field in ("nodeSelector", "affinity", "tolerations", "priorityClassName"):
        assert _of_pods(objects, field) == {name: scheduling[field] for name, scheduling in expected.items()}


def test_mps_without_device_plugin_runs_on_the_nodes_of_dra_plugin() -> None:
    objects = template(enabled("mps") | _scheduling("common") | {"draPlugin": _scheduling("dra")})

    for field in ("nodeSelector", "affinity", "tolerations"):
        assert _of_pods(objects, field)["vgpu-mps"] == _scheduled("dra")[field]


def test_the_library_and_mps_run_on_the_nodes_of_the_services_that_need_them() -> None:
    objects = template(ALL | _scheduling("common") | {"draPlugin": _scheduling("dra"), "devicePlugin": _scheduling("classic")})

    for field in ("nodeSelector", "affinity"):
        found = _of_pods(objects, field)
        assert [found["vgpu-library"], found["vgpu-mps"]] == [_scheduling("dra")[field], _scheduling("classic")[field]]
    tolerations = _of_pods(objects, "tolerations")
    assert [tolerations["vgpu-library"], tolerations["vgpu-mps"]] == [
        [{"operator": "Exists"}],
        _scheduled("classic")["tolerations"],
    ]
    assert _of_pods(objects, "nodeSelector")["vgpu-monitor"] == {"pool": "common"}


def test_a_workload_can_drop_the_default_tolerations_and_repel_its_own_pods() -> None:
    term = {
        "topologyKey": "topology.kubernetes.io/zone",
        "labelSelector": {"matchLabels": {"app.kubernetes.io/component": "webhook"}},
    }
    affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}

    objects = template({"webhook": {"tolerations": [], "affinity": affinity}})

    assert _of_pods(objects, "tolerations")["vgpu-webhook"] == [HOLD_TOLERATION]
    assert _of_pods(objects, "affinity")["vgpu-webhook"] == affinity


def test_the_gpu_operator_can_stop_a_workload_with_its_own_node_selector() -> None:
    objects = template(enabled("gpu-operator") | {"monitor": {"nodeSelector": {"pool": "a"}}})

    assert _of_pods(objects, "nodeSelector")["vgpu-monitor"] == {"nvidia.com/gpu.deploy.client": "true", "pool": "a"}


@pytest.mark.parametrize(
    ("given", "rendered"),
    [
        ({"type": "OnDelete"}, {"type": "OnDelete"}),
        ({"type": "RollingUpdate"}, {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "10%", "maxUnavailable": 0}}),
        ({"rollingUpdate": {"maxSurge": 2}}, {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 2, "maxUnavailable": 0}}),
        (
            {"rollingUpdate": {"maxUnavailable": "25%"}},
            {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": "25%"}},
        ),
    ],
)
def test_an_update_strategy_is_completed_to_a_valid_one(given: Object, rendered: Object) -> None:
    for values in ({"updateStrategy": given}, {"draPlugin": {"updateStrategy": given}}):
        assert _workloads(template(values))["vgpu-manager"]["updateStrategy"] == rendered


def test_the_common_update_strategy_spares_mps_and_the_webhook() -> None:
    objects = template(
        ALL | {"updateStrategy": {"rollingUpdate": {"maxSurge": 3}}, "monitor": {"updateStrategy": {"type": "OnDelete"}}}
    )

    surge = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 3, "maxUnavailable": 0}}
    assert {name: spec.get("updateStrategy") or spec["strategy"] for name, spec in _workloads(objects).items()} == {
        "vgpu-manager": surge,
        "vgpu-device-plugin": surge,
        "vgpu-library": surge,
        "vgpu-monitor": {"type": "OnDelete"},
        "vgpu-mps": {"type": "OnDelete"},
        "vgpu-webhook": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}},
    }


def test_mps_and_the_webhook_take_their_own_update_strategy() -> None:
    values = {"mps": {"updateStrategy": {"type": "RollingUpdate"}}, "webhook": {"updateStrategy": {"type": "Recreate"}}}

    workloads = _workloads(template(ALL | values))

    assert workloads["vgpu-mps"]["updateStrategy"] == {"type": "RollingUpdate"}
    assert workloads["vgpu-webhook"]["strategy"] == {"type": "Recreate"}


def test_every_object_and_pod_has_the_standard_and_common_labels_but_no_selector_does() -> None:
    components = (
        "device-plugin mps old-names packing prometheus grafana old-dashboards network-policy "
        "without-nri nvidia-device-classes driver-memory-limits simulated-gpus"
    )
    values = {"draPlugin": {"config": {"map": {"a": {}}}}, "webhook": {"certManager": {"enabled": True}}}

    objects = template(enabled(*components.split()) | values | {"commonLabels": {"team": "1"}})

    expected = {
        "app.kubernetes.io/instance": "vgpu",
        "app.kubernetes.io/managed-by": "Helm",
        "app.kubernetes.io/version": __version__,
        "helm.sh/chart": f"vgpu-{__version__}",
        "team": "1",
    }
    labelled = objects | {name: spec["template"] for name, spec in _workloads(objects).items()}
    assert [
        key for key, manifest in labelled.items() if not manifest["metadata"].get("labels", {}).items() >= expected.items()
    ] == []
    selectors = {label for spec in _workloads(objects).values() for label in spec["selector"]["matchLabels"]}
    assert selectors == {"app.kubernetes.io/name", "app.kubernetes.io/component"}


def test_the_version_label_is_valid_for_any_tag() -> None:
    labels = template({"image": {"tag": "_" + "a" * 61 + "-bc"}})["DaemonSet/vgpu-manager"]["metadata"]["labels"]

    assert labels["app.kubernetes.io/version"] == "a" * 61


def test_enabled_is_the_same_as_the_component() -> None:
    values = {"monitor": False, "webhook": False, "devicePlugin": True, "mps": True}
    components = {"monitor": False, "webhook": False, "device-plugin": True, "mps": True}

    assert template({name: {"enabled": value} for name, value in values.items()}) == template({"components": components})


def test_cert_manager_issues_the_certificate_that_the_webhook_mounts() -> None:
    objects = template({"webhook": {"certManager": {"enabled": True}}})

    certificate, pod = objects["Certificate/vgpu-webhook"]["spec"], _workloads(objects)["vgpu-webhook"]["template"]["spec"]
    assert certificate["dnsNames"] == ["vgpu-webhook.gpus.svc"]
    assert certificate["issuerRef"] == {"kind": "Issuer", "name": "vgpu-webhook"}
    assert objects["Issuer/vgpu-webhook"]["spec"] == {"selfSigned": {}}
    assert {"name": "certificate", "secret": {"secretName": certificate["secretName"]}} in pod["volumes"]
    assert {"name": "certificate", "mountPath": "/certificate", "readOnly": True} in pod["containers"][0]["volumeMounts"]
    assert {"name": "VGPU_CERTIFICATE_DIR", "value": "/certificate"} in pod["containers"][0]["env"]


def test_cert_manager_can_use_an_existing_issuer() -> None:
    issuer = {"kind": "ClusterIssuer", "name": "internal"}

    objects = template({"webhook": {"certManager": {"enabled": True, "issuerRef": issuer}}})

    assert objects["Certificate/vgpu-webhook"]["spec"]["issuerRef"] == issuer
    assert "Issuer/vgpu-webhook" not in objects


@pytest.mark.parametrize(
    ("values", "kubernetes", "port"),
    [
        ({}, "v1.37.2", 9443),
        ({}, "v1.37.2-gke.1200", 10250),
        (enabled("gke-cos"), "v1.37.2", 10250),
        ({"webhook": {"extraArgs": ["--webhook-listen=[::]:9443"]}}, "v1.37.2-gke.1200", 9443),
        ({"webhook": {"port": 8443}}, "v1.37.2-gke.1200", 8443),
    ],
)
def test_the_webhook_listens_on_a_port_that_the_control_plane_reaches(values: Object, kubernetes: str, port: int) -> None:
    (container,) = _of_pods(template(values, kubernetes=kubernetes), "containers")["vgpu-webhook"]

    assert {"name": "reviews", "containerPort": port} in container["ports"]
    assert {"name": "VGPU_WEBHOOK_LISTEN", "value": f"$(POD_IP):{port}"} in container["env"]


def test_gke_is_also_recognized_by_its_api() -> None:
    rendered = helm("template", "vgpu", CHART, "--kube-version=1.37.2", "--api-versions=networking.gke.io/v1", major=3)

    assert "{name: reviews, containerPort: 10250}" in rendered


def test_exactly_the_pods_with_host_paths_have_the_selinux_type_for_them() -> None:
    objects = template(enabled("device-plugin", "mps", "simulated-gpus")) | template(enabled("library-set"))
    with_host_paths = {
        name for name, volumes in _of_pods(objects, "volumes").items() if any("hostPath" in volume for volume in volumes)
    }

    options = {name: (context or {}).get("seLinuxOptions") for name, context in _of_pods(objects, "securityContext").items()}

    assert len(with_host_paths) == 6
    assert options == {key: {"type": "spc_t", "level": "s0"} for key in with_host_paths} | {"vgpu-webhook": None}


def test_mps_can_set_the_compute_mode_of_simulated_gpus() -> None:
    pod = template(enabled("simulated-gpus", "mps"))["DaemonSet/vgpu-mps"]["spec"]["template"]["spec"]

    assert {"name": "simulator", "mountPath": "/driver-root"} in pod["containers"][0]["volumeMounts"]


def test_every_pod_is_labelled_as_part_of_the_product() -> None:
    objects = template(enabled("simulated-gpus", "mps", "gpu-setup", "device-plugin")) | template(enabled("library-set"))

    pods = {
        key: manifest["spec"]["template"] for key, manifest in objects.items() if manifest["kind"] in ("DaemonSet", "Deployment")
    }
    assert len(pods) == 8
    assert [
        key for key, pod in pods.items() if pod["metadata"]["labels"].get("app.kubernetes.io/part-of") != "vgpu-manager"
    ] == []


def test_null_removes_a_strategy_also_if_no_installed_release_has_it() -> None:
    values = {"draPlugin": {"updateStrategy": None}, "webhook": {"updateStrategy": {"type": "Recreate", "rollingUpdate": None}}}

    workloads = _workloads(template(values))

    assert workloads["vgpu-manager"]["updateStrategy"]["rollingUpdate"] == {"maxSurge": "10%", "maxUnavailable": 0}
    assert workloads["vgpu-webhook"]["strategy"] == {"type": "Recreate"}
