"""What an extension and its companion inherit from the target and its namespace."""

import pytest

from vgpu_kubectl.extensions.manifests import plan_claim, plan_companion, plan_name
from vgpu_kubectl.extensions.plan import Addition
from vgpu_kubectl.extensions.target import Target, read_target
from vgpu_kubectl.model.sizes import Size
from vgpu_testkit import openshift
from vgpu_testkit.kubectl.documents import Object, claim
from vgpu_testkit.kubectl.resizing import notebook

_OWN = {"deviceClassName": "team-shares", "tolerations": [{"key": "reserved", "operator": "Exists"}]}
_RETIRED = {"key": "manager.nvidia.com/retired-kind", "operator": "Exists", "effect": "NoSchedule"}
_IN_USE = _RETIRED | {"key": "manager.nvidia.com/still-in-use"}
_ON_OWN_GPU = {"deviceClassName": "team-shares", "tolerations": [{"key": "reserved", "operator": "Exists"}, _RETIRED, _IN_USE]}


@pytest.mark.parametrize(
    ("gpu", "term", "inherited"), [(3, "== 3", _ON_OWN_GPU), (None, "!= 3", {"deviceClassName": "vgpu-manager"})]
)
def test_claim_selects_the_own_gpu_or_any_other(gpu: int | None, term: str, inherited: Object) -> None:
    own = claim("small", device="vgpu-3", gib=4, cores=20) | {
        "spec": {"devices": {"requests": [{"name": "gpu", "exactly": _OWN}]}}
    }
    target = read_target(notebook(), None, claims=[own], pods=[])

    (request,) = plan_claim("more", target, Addition(size=Size(1536 << 20, 7), gpu=gpu))["spec"]["devices"]["requests"]

    assert request["exactly"] == {
        **inherited,
        "capacity": {"requests": {"memory": "1536Mi", "cores": "7"}},
        "selectors": [{"cel": {"expression": f"device.attributes['manager.nvidia.com'].minor {term}"}}],
    }


def test_companion_inherits_scheduling_but_not_labels_or_root() -> None:
    pod = notebook()
    inherited = {"tolerations": [{"operator": "Exists"}], "priorityClassName": "high", "imagePullSecrets": [{"name": "pull"}]}
    pod["spec"] |= inherited | {"securityContext": {"runAsUser": 0}}
    pod["metadata"]["labels"] = {"service": "web"}

    companion = plan_companion("more", Target(pod=pod, container="main"), limit_ranges=())

    assert {key: companion["spec"][key] for key in inherited} == inherited
    assert "service" not in companion["metadata"]["labels"]
    assert companion["spec"]["securityContext"]["runAsUser"] == 65534
    assert companion["spec"]["containers"][0]["image"] == "jupyter:1"


def test_companion_runs_as_the_target_without_privileges_or_an_api_token() -> None:
    pod = notebook()
    pod["spec"]["securityContext"] = {"runAsUser": 1000}

    spec = plan_companion("more", Target(pod=pod, container="main"), image="busybox:1", limit_ranges=())["spec"]

    (container,) = spec["containers"]
    assert (container["image"], spec["automountServiceAccountToken"], spec["enableServiceLinks"]) == ("busybox:1", False, False)
    assert spec["securityContext"] == {"runAsNonRoot": True, "runAsUser": 1000, "seccompProfile": {"type": "RuntimeDefault"}}
    assert container["securityContext"] == {
        "readOnlyRootFilesystem": True,
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
    }


def test_target_is_the_controller_of_its_companion() -> None:
    (owner,) = plan_companion("more", Target(pod=notebook(), container="main"), limit_ranges=())["metadata"]["ownerReferences"]

    assert (owner["name"], owner["controller"]) == ("notebook", True)


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({}, ["1m", "32Mi", "100m", "32Mi"]),
        ({"min": {"cpu": "50m", "memory": "1Gi"}}, ["50m", "1Gi", "100m", "1Gi"]),
        ({"maxLimitRequestRatio": {"cpu": "2"}}, ["100m", "32Mi", "100m", "32Mi"]),
        ({"max": {"cpu": "50m", "memory": "1Gi"}}, ["1m", "32Mi", "50m", "32Mi"]),
    ],
)
def test_companion_meets_limit_ranges(rule: Object, expected: list[str]) -> None:
    ranges = [{"spec": {"limits": [{"type": "Container", **rule}, {"type": "Pod"}]}}]

    (container,) = plan_companion("more", Target(pod=notebook(), container="main"), limit_ranges=ranges)["spec"]["containers"]

    assert [container["resources"][kind][name] for kind in ("requests", "limits") for name in ("cpu", "memory")] == expected


def test_companion_gets_no_gpu_from_the_default_of_a_limit_range() -> None:
    ranges = [{"spec": {"limits": [{"type": "Container", "default": {"cpu": "1", "manager.nvidia.com/memory": "4Gi"}}]}}]

    (container,) = plan_companion("more", Target(pod=notebook(), container="main"), limit_ranges=ranges)["spec"]["containers"]

    assert container["resources"]["limits"] == {"cpu": "100m", "memory": "32Mi", "manager.nvidia.com/memory": "0"}


def test_long_name_is_cut_to_a_valid_one() -> None:
    target = Target(pod={"metadata": {"name": "a" * 48 + "." + "b" * 200}}, container="main")

    assert plan_name(target, "0123abcd") == "a" * 48 + "-vgpu-0123abcd"


@pytest.mark.parametrize("security", [{"runAsUser": openshift.FIRST_UID + 5}, {"runAsUser": 1000}, {"runAsUser": 0}, {}])
def test_openshift_assigns_the_user_of_a_companion_whichever_scc_the_target_has(security: Object) -> None:
    pod = notebook()
    pod["spec"]["securityContext"], pod["metadata"]["annotations"] = security, {"openshift.io/scc": "anyuid"}
    # An administrator may use every SCC.
    preferred = openshift.RESTRICTED | {"metadata": {"name": "preferred"}, "runAsUser": {"type": "MustRunAs", "uid": 0}}

    companion = openshift.admit(
        plan_companion("more", Target(pod=pod, container="main"), limit_ranges=()), [preferred, openshift.RESTRICTED]
    )

    assert companion["spec"]["containers"][0]["securityContext"]["runAsUser"] == 1_000_680_000


def test_companion_keeps_karpenter_from_consolidating_its_node() -> None:
    companion = plan_companion("more", Target(pod=notebook(), container="main"), limit_ranges=())

    assert companion["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"] == "true"
