"""The chart's hooks as `helm template` renders them, and the notes that Helm prints."""

import json

import pytest

from vgpu_testkit import manual
from vgpu_testkit.helm import CHART, HOLD_TOLERATION, MAJORS, Object, enabled, helm, template

pytestmark = pytest.mark.render

HOOKS = ("Job/vgpu-label-namespace", "Pod/vgpu-test")
DIGEST = "sha256:" + "a" * 64


def _notes(values: Object) -> str:
    return helm("install", "vgpu", CHART, "--dry-run=client", "--values=-", stdin=json.dumps(values)).partition("NOTES:")[2]


@pytest.mark.parametrize("major", MAJORS)
@pytest.mark.parametrize(
    ("values", "renamed"),
    [
        ({"webhook": {"replicas": 3}}, []),
        ({"podLabels": {"team": "gpu"}}, ["Job/vgpu-label-namespace"]),  # a Pod's labels are mutable
        ({"selfTest": {"memory": "1Gi"}}, ["Pod/vgpu-test"]),
        ({"imagePullSecrets": [{"name": "login"}]}, ["Job/vgpu-label-namespace", "Pod/vgpu-test"]),
    ],
)
def test_a_rendered_hook_gets_a_new_name_when_its_spec_changes(values: Object, renamed: list[str], major: int) -> None:
    before, after = template({}, major=major), template(values, major=major)

    assert [key for key in HOOKS if after[key]["metadata"]["name"] != before[key]["metadata"]["name"]] == renamed


@pytest.mark.parametrize(
    ("common", "keys"), [(None, ["nvidia.com/gpu", "CriticalAddonsOnly", "system", "gpu"]), ([], ["system", "gpu"])]
)
def test_hooks_tolerate_the_taints_of_the_workloads(common: list[Object] | None, keys: list[str]) -> None:
    system, gpu = ({"tolerations": [{"key": key, "operator": "Exists"}]} for key in ("system", "gpu"))

    objects = template({"tolerations": common, "webhook": system, "draPlugin": gpu})

    for key in HOOKS:
        tolerations = objects[key]["spec"].get("template", objects[key])["spec"]["tolerations"]
        assert [toleration["key"] for toleration in tolerations] == [*keys, HOLD_TOLERATION["key"]]


@pytest.mark.parametrize(
    ("values", "text", "is_shown"),
    [
        ({}, "kubectl label node NODE manager.nvidia.com/vgpu=true\n", True),
        ({"nodeSelector": {"a": "1"}, "draPlugin": {"nodeSelector": {"b": "2"}}}, "kubectl label node NODE b=2\n", True),
        ({"devicePluginOnly": True, "devicePlugin": {"nodeSelector": {"c": "3"}}}, "kubectl label node NODE c=3\n", True),
        ({}, "image.registry is not set", True),
        ({"global": {"imageRegistry": "example.com"}}, "image.registry is not set", False),
        ({"image": {"digest": DIGEST}}, "image.digest pins only vgpu-dra-plugin.", True),
        ({"image": {"digest": {"vgpu-webhook": DIGEST}}}, "image.digest pins only", False),
        (enabled("device-plugin", "mps"), "does not replace the vgpu-mps pods", True),
        (enabled("device-plugin", "mps") | {"mps": {"updateStrategy": {"type": "RollingUpdate"}}}, "vgpu-mps pods", False),
    ],
)
def test_the_notes_follow_the_values(values: Object, text: str, is_shown: bool) -> None:
    assert (text in _notes(values)) is is_shown


@pytest.mark.parametrize(
    ("ignored", "cause"),
    [
        ("packing.enabled=false", "components.packing=true"),
        ("components.packing=false", "packing.enabled=true"),
        ("components.device-plugin=false", "devicePluginOnly=true"),
        ("components.eager-claims=false", "components.without-nri=true"),
        ("components.without-nvidia-runtime=false", "components.bottlerocket=true"),
        ("components.gpu-operator=false", "platform=gpu-operator"),
    ],
)
def test_notes_warn_of_a_false_that_another_value_overrides(ignored: str, cause: str) -> None:
    install = ("install", "vgpu", CHART, "--dry-run=client", f"--set=preflight=false,{cause}")

    assert f"WARNING: {ignored} has no effect, because {cause} enables that component" in helm(*install, f"--set={ignored}")
    assert "=false has no effect" not in helm(*install)


@pytest.mark.parametrize("major", MAJORS)
def test_helm_knows_the_options_of_each_printed_command(major: int) -> None:
    """tests/cluster/test_helm_commands.py runs them."""
    commands = manual.helm_commands()

    assert {"helm history vgpu --namespace vgpu-manager", "helm rollback vgpu --namespace vgpu-manager --wait"} < set(commands)
    assert [command for command in commands if "Usage:" not in helm(*command.split()[1:], "--help", major=major)] == []


@pytest.mark.parametrize(("kubernetes", "completions"), [("1.35.0", 1), ("1.36.0", 0)])
def test_uninstall_check_always_runs_where_no_policy_can_start_it(kubernetes: str, completions: int) -> None:
    objects = template({}, kubernetes=kubernetes)

    assert objects["Job/vgpu-uninstall-check"]["spec"]["completions"] == completions
    assert ("MutatingAdmissionPolicyBinding/vgpu-uninstall-check" in objects) is (completions == 0)
