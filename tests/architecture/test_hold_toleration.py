"""Every pod that we ship tolerates the taint of a preemption, whatever tolerations the user sets.

Without the toleration, an update during a hold deletes the DaemonSet's pod on that node, and creates no successor. The same
holds for an autoscaler's drain, whose taints only the DaemonSets tolerate.
"""

from pathlib import Path

import pytest

from vgpu_testkit.helm import DRAIN_TOLERATIONS, HOLD_TOLERATION, Object, enabled, parse_objects, template
from vgpu_testkit.overlays import build_overlay

pytestmark = pytest.mark.render

_USERS = [{"key": "dedicated", "operator": "Exists"}]
_COMPONENTS = ("library-set", "device-plugin", "mps", "gpu-setup", "preemption")
_WORKLOADS = {
    f"vgpu-{name}" for name in ("controller", "device-plugin", "gpu-setup", "library", "manager", "monitor", "mps", "webhook")
}
_DAEMON_SETS = _WORKLOADS - {"vgpu-controller", "vgpu-webhook"}
_SERVICES = ("draPlugin", "monitor", "webhook", "controller", "devicePlugin", "mps", "gpuSetup", "librarySet")


@pytest.mark.parametrize("site", [{}, {"tolerations": _USERS}, {"tolerations": []}])
def test_site_settings_keep_it(tmp_path: Path, site: Object) -> None:
    built = parse_objects(build_overlay(tmp_path, *_COMPONENTS, **site).stdout)

    assert _tolerates(built, HOLD_TOLERATION) == dict.fromkeys(_WORKLOADS, True)
    assert _tolerating_drains(built) == [_DAEMON_SETS] * 2


def test_base_has_it(tmp_path: Path) -> None:
    built = parse_objects(build_overlay(tmp_path, "preemption", on="base").stdout)

    assert _tolerates(built, HOLD_TOLERATION) == {"vgpu-controller": True, "vgpu-manager": True}
    assert _tolerating_drains(built) == [{"vgpu-manager"}] * 2


@pytest.mark.parametrize(
    "values", [{}, {"tolerations": _USERS}, {"tolerations": []}, {service: {"tolerations": _USERS} for service in _SERVICES}]
)
def test_helm_values_keep_it(values: Object) -> None:
    library = {"librarySet": {"image": "example.com/library:1"} | values.get("librarySet", {})}

    rendered = template(enabled(*_COMPONENTS) | values | library)

    hooks = {"vgpu-label-namespace", "vgpu-test", "vgpu-uninstall-check"}
    assert _tolerates(rendered, HOLD_TOLERATION) == dict.fromkeys(_WORKLOADS | hooks, True)
    assert _tolerating_drains(rendered) == [_DAEMON_SETS] * 2


def _tolerating_drains(objects: dict[str, Object]) -> list[set[str]]:
    return [{name for name, has_it in _tolerates(objects, wanted).items() if has_it} for wanted in DRAIN_TOLERATIONS]


def _tolerates(objects: dict[str, Object], wanted: Object) -> dict[str, bool]:
    specs = {
        key.partition("/")[2]: manifest["spec"].get("template", manifest)["spec"]
        for key, manifest in objects.items()
        if manifest["kind"] in ("DaemonSet", "Deployment", "Job", "Pod")
    }
    return {
        name: any(toleration in (wanted, {"operator": "Exists"}) for toleration in spec.get("tolerations") or ())
        for name, spec in specs.items()
    }
