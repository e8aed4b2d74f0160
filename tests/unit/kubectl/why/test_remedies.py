"""`why` and `doctor` give the remedies that this cluster and this user have."""

import pytest

from vgpu_kube.pods import container_rules
from vgpu_kubectl.model.installed.remedies import RemedyAdapter
from vgpu_kubectl.model.messages.explanation import REINSTALL, Explanation, Quote, add_component
from vgpu_kubectl.model.messages.foreign import parse_message
from vgpu_kubectl.output.prose import as_text
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.dra.values import SETTINGS
from vgpu_testkit.kubectl.documents import Object
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.scenes.notebook import (
    add_notebook,
    daemon_set,
    reasons,
    warning,
)
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

UPGRADE = "helm upgrade vgpu CHART -n vgpu-manager --version 0.8.1+site --reset-then-reuse-values"
PACKING = "add components/packing (Helm: components.packing=true)"
WHICH_CHART = "(CHART is the chart in your registry, or the file vgpu-0.8.1+site.tgz)"


@pytest.fixture
def pod(terminal: Terminal) -> Object:
    return add_notebook(terminal)


@pytest.mark.parametrize(
    ("release", "advice", "expected"),
    [
        ("", add_component("packing"), PACKING),
        ("vgpu", add_component("packing"), f"run `{UPGRADE} --set components.packing=true` {WHICH_CHART}"),
        ("vgpu", REINSTALL, f"run `{UPGRADE}` {WHICH_CHART}"),
        ("vgpu", add_component("monitor"), "check the node's pod of vgpu-monitor (`kubectl get pods -n vgpu-manager -o wide`)"),
        ("", add_component("gpu-hotplug"), "install nri-plugin and then components/gpu-hotplug, which requires it"),
        ("", add_component("extended-resource"), "replace device-plugin with components/extended-resource"),
    ],
)
@pytest.mark.usefixtures("pod")
def test_advice_is_the_remedy_of_this_installation(terminal: Terminal, release: str, advice: Explanation, expected: str) -> None:
    services = {"vgpu-manager": "dra-plugin", "vgpu-monitor": "monitor", "vgpu-device-plugin": "device-plugin"}
    terminal.objects["daemonsets"] = [daemon_set(name, service, release=release) for name, service in services.items()]
    terminal.objects["daemonsets"][0]["metadata"]["labels"] |= {"helm.sh/chart": "vgpu-0.8.1_site"} if release else {}

    with opened_api(terminal) as api:
        assert as_text(RemedyAdapter(api).adapt(advice.after("to fix it, ").before(" soon"))) == f"to fix it, {expected} soon"


@pytest.mark.parametrize(
    ("chart", "release", "advice", "expected"),
    [
        ("vgpu-0.10.0", "", add_component("packing"), "set the Helm value components.packing=true"),
        ("vgpu-0.10.0", "", REINSTALL, "apply the manifests of the release again"),
        ("platform-1.0.0", "", add_component("packing"), PACKING),
    ],
)
@pytest.mark.usefixtures("pod")
def test_rendered_chart_gets_the_value_without_a_helm_command(
    terminal: Terminal, chart: str, release: str, advice: Explanation, expected: str
) -> None:
    terminal.objects["daemonsets"] = [workload := daemon_set("vgpu-manager", "dra-plugin", release=release)]
    workload["metadata"]["labels"] |= {"helm.sh/chart": chart, "app.kubernetes.io/managed-by": "Helm"}

    with opened_api(terminal) as api:
        assert as_text(RemedyAdapter(api).adapt(advice)) == expected


@pytest.mark.usefixtures("pod")
def test_remedy_in_the_words_of_a_service_is_adapted_but_no_clause_of_the_plugin(terminal: Terminal) -> None:
    terminal.objects["daemonsets"] = [workload := daemon_set("vgpu-manager", "dra-plugin", release="")]
    workload["metadata"]["labels"] |= {"helm.sh/chart": "vgpu-0.10.0"}
    message, adapted = f"it fails; so {PACKING}.", "it fails; so set the Helm value components.packing=true."

    with opened_api(terminal) as api:
        found = [as_text(RemedyAdapter(api).adapt(part)) for part in (parse_message(message), Quote(message), message)]

    assert found == [adapted, f"Kubernetes reports: {adapted}", message]


@pytest.mark.parametrize(
    ("hidden", "remedy"),
    [
        ([], Mentions("dra-plugin's --allow-privileged and webhook's", "one GPU")),
        (["daemonsets"], Mentions("ask an administrator")),
    ],
    ids=["administrator", "tenant"],
)
def test_privileged_container_is_explained_once_and_only_an_administrator_gets_the_setting(
    terminal: Terminal, pod: Object, hidden: list[str], remedy: Mentions
) -> None:
    with pytest.raises(PreconditionFailed) as rejection:
        container_rules.check_privileged("container main", SETTINGS)
    of_runtime = f"failed to get NRI adjustment for container: rpc error: code = FailedPrecondition desc = {rejection.value}"
    waiting = {"reason": "CreateContainerError", "message": of_runtime}
    pod["status"] = {"phase": "Pending", "containerStatuses": [{"name": "main", "state": {"waiting": waiting}}]}
    terminal.objects["events"] = [
        warning("VgpuPartitionRefused", str(rejection.value)),
        warning("Failed", f"Error: {of_runtime}"),
    ]
    terminal.hidden = hidden

    first, *others = reasons(terminal)

    assert first == Mentions("container main is privileged", "docs/operate/security.md#privileged-containers")
    assert first == remedy
    assert ("--allow-privileged" in first) == (not hidden)
    assert others == [Mentions("CreateContainerError", "desc = (the error above)"), Mentions("Failed", "(the error above)")]
