"""With the component startup-taint, every pod of a GPU node tolerates the taint, whatever tolerations the user sets."""

from pathlib import Path

import pytest

from vgpu_testkit.helm import DRAIN_TOLERATIONS, HOLD_TOLERATION, Object, enabled, parse_objects, template
from vgpu_testkit.overlays import build_overlay

pytestmark = pytest.mark.render

_OURS = {"key": "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager", "operator": "Exists"}
_USERS = {"key": "dedicated", "operator": "Exists"}
_COMPONENTS = ("library-set", "device-plugin", "mps", "startup-taint")
_ALL = ["vgpu-device-plugin", "vgpu-library", "vgpu-manager", "vgpu-monitor", "vgpu-mps"]


def _tolerations(objects: dict[str, Object], kind: str = "DaemonSet") -> dict[str, list[Object]]:
    found = (manifest for manifest in objects.values() if manifest["kind"] == kind)
    return {workload["metadata"]["name"]: workload["spec"]["template"]["spec"].get("tolerations") or [] for workload in found}


def _tolerating(objects: dict[str, Object]) -> list[str]:
    return sorted(name for name, found in _tolerations(objects).items() if _OURS in found or {"operator": "Exists"} in found)


def _node_verbs(objects: dict[str, Object]) -> list[str]:
    rules = [rule for rule in objects["ClusterRole/vgpu-manager"]["rules"] if "" in rule.get("apiGroups", ())]
    return [
        verb for rule in rules if any(name.startswith("nodes") for name in rule.get("resources", ())) for verb in rule["verbs"]
    ]


@pytest.mark.parametrize(
    ("site", "of_monitor"),
    [
        (
            {},
            [{"key": "nvidia.com/gpu", "operator": "Exists", "effect": "NoSchedule"}, HOLD_TOLERATION, *DRAIN_TOLERATIONS, _OURS],
        ),
        ({"tolerations": [_USERS]}, [_USERS, HOLD_TOLERATION, *DRAIN_TOLERATIONS, _OURS]),
        ({"tolerations": []}, [HOLD_TOLERATION, *DRAIN_TOLERATIONS, _OURS]),
    ],
)
def test_every_daemon_set_tolerates_it_in_both_forms(tmp_path: Path, site: Object, of_monitor: list[Object]) -> None:
    built = parse_objects(build_overlay(tmp_path, *_COMPONENTS, **site).stdout)
    chart = template(enabled(*_COMPONENTS) | site)

    assert _tolerating(built) == _ALL
    assert _tolerations(built)["vgpu-monitor"] == of_monitor
    assert _tolerations(chart) == _tolerations(built)
    assert _OURS not in _tolerations(built, "Deployment")["vgpu-webhook"]


def test_a_workloads_own_helm_tolerations_keep_it() -> None:
    own = {name: {"tolerations": [_USERS]} for name in ("draPlugin", "monitor", "devicePlugin", "mps", "librarySet")}
    own["librarySet"]["image"] = "example.com/library:1"

    found = _tolerations(template(enabled(*_COMPONENTS) | own))

    assert found == {name: [_USERS, HOLD_TOLERATION, *DRAIN_TOLERATIONS, _OURS] for name in _ALL}


def test_the_simulator_tolerates_it(tmp_path: Path) -> None:
    built = parse_objects(build_overlay(tmp_path, "simulated-gpus", "startup-taint", tolerations=[]).stdout)
    chart = template(enabled("simulated-gpus", "startup-taint") | {"tolerations": []})

    assert _tolerating(built) == _tolerating(chart) == ["vgpu-manager", "vgpu-monitor", "vgpu-simulator"]


@pytest.mark.parametrize("values", [{}, {"tolerations": []}])
def test_the_install_and_uninstall_hooks_run_in_a_cluster_that_has_only_tainted_nodes(values: Object) -> None:
    jobs = _tolerations(template(enabled("startup-taint") | values), "Job")

    assert [_OURS in tolerations for tolerations in jobs.values()] == [True, True]


def test_base_gets_it_too(tmp_path: Path) -> None:
    built = parse_objects(build_overlay(tmp_path, "startup-taint", on="base").stdout)

    assert _tolerations(built) == {"vgpu-manager": [HOLD_TOLERATION, *DRAIN_TOLERATIONS, _OURS]}


@pytest.mark.parametrize(
    ("on", "components"),
    [
        ("base", ("startup-taint", "monitor")),
        ("overlays/production", ("startup-taint", "device-plugin")),
        ("overlays/production", ("device-plugin", "startup-taint", "mps")),
    ],
)
def test_a_daemon_set_that_would_miss_the_toleration_fails_thebuild_overlay(
    tmp_path: Path, on: str, components: tuple[str, ...]
) -> None:
    assert "list startup-taint after those that add pods" in build_overlay(tmp_path, *components, on=on).stderr


@pytest.mark.parametrize(("components", "verbs"), [((), ["get", "watch"]), (("startup-taint",), ["get", "watch", "patch"])])
def test_only_this_component_lets_dra_plugin_write_nodes(tmp_path: Path, components: tuple[str, ...], verbs: list[str]) -> None:
    """The policy would deny the writes of any other component."""
    built = parse_objects(build_overlay(tmp_path, "eager-claims", *components, on="overlays/gpu-operator").stdout)

    assert _node_verbs(built) == verbs
    assert ("ValidatingAdmissionPolicyBinding/vgpu-manager-startup-taint" in built) == ("patch" in verbs)


def test_scale_down_spares_the_pods_that_tenants_need_also_without_the_component(tmp_path: Path) -> None:
    """Cluster Autoscaler evicts other DaemonSet pods together with the tenants, which then cannot be unprepared."""
    built = parse_objects(build_overlay(tmp_path, "device-plugin", "mps").stdout)
    chart = template(enabled("device-plugin", "mps") | {"podAnnotations": {"team": "a"}})

    for name in ("DaemonSet/vgpu-manager", "DaemonSet/vgpu-mps"):
        for objects in (built, chart):
            annotations = objects[name]["spec"]["template"]["metadata"]["annotations"]
            assert annotations["cluster-autoscaler.kubernetes.io/enable-ds-eviction"] == "false"
