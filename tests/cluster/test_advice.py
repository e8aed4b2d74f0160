"""The commands that messages recommend exist in kubectl and Helm, and following `why` solves the problem."""

import re
import subprocess
from itertools import takewhile

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import LABEL, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.pods import Box, Namespace, claim_spec, pod, request
from vgpu_testkit.helm import helm
from vgpu_testkit.kubectl.live import wait_for_doctor, wait_for_why
from vgpu_testkit.surface import advice

SHARE = claim_spec(request("gpu", memory="8Gi", cores="30"))
OF_KUEUE_AND_KARPENTER = {"workloads", "nodeclaims"}


def test_recommended_kubectl_commands_exist(cluster: Cluster, namespace: Namespace) -> None:
    plurals = kubectl(cluster, "api-resources", "-o", "name").split()
    kinds = {name for plural in plurals for name in (plural.partition(".")[0], re.sub("e?s$", "", plural.partition(".")[0]))}
    kinds |= {plural.partition(".")[0].removesuffix("s") for plural in plurals} | OF_KUEUE_AND_KARPENTER
    options, commands = kubectl(cluster, "options"), advice.commands("kubectl")
    usages = {verb: kubectl(cluster, verb, "--help") + options for verb in {command[0] for command in commands}}

    assert ("get", "resourceslices") in commands
    assert advice.undocumented_flags(("scale", "--replica=2"), usages["scale"]) == ["--replica"]
    assert [command for command in commands if advice.undocumented_flags(command, usages[command[0]])] == []
    assert {kind for command in commands if (kind := _kind(command))} - kinds == set()


def test_recommended_helm_commands_exist() -> None:
    of_the_chart = [
        message.text for message in advice.messages() if message.origin.startswith("deploy/helm") and "helm " in message.text
    ]
    commands = advice.commands("helm")
    usages = {verb: helm(verb, "--help") for verb in {command[0] for command in commands}}

    assert "--reset-then-reuse-values" in {word for command in commands for word in command}
    assert [command for command in commands if advice.undocumented_flags(command, usages[command[0]])] == []
    assert [text for text in of_the_chart if advice.undocumented_flags(tuple(text.split()), "".join(usages.values()))] == []


def test_recommended_feature_gates_and_flags_of_kubernetes_exist(cluster: Cluster, namespace: Namespace) -> None:
    gates = {gate for message in advice.messages() for gate in re.findall(rf"\b{advice.KUBERNETES_GATE}", message.text)}
    known = re.findall(r'^kubernetes_feature_enabled\{name="(\w+)"', kubectl(cluster, "get", "--raw", "/metrics"), re.M)
    usage = subprocess.run([cluster.kubectl.with_name("kubelet"), "--help"], capture_output=True, text=True, check=True).stdout

    assert "DRAConsumableCapacity" in gates
    assert gates - set(known) == ({"SchedulerPreQueueingHints"} if cluster.version < "v1.37" else set())
    assert [command for command in advice.commands("kubelet") if advice.undocumented_flags(command, usage)] == []


def test_second_replica_on_one_claim_starts_with_the_advised_template(cluster: Cluster, namespace: Namespace) -> None:
    shared = namespace.claim(SHARE)
    first, second = pod(shared, Box()), pod(shared, Box())
    # Both are admitted before either holds the claim, like the replicas of a Deployment.
    for gated_pod in (first, second):
        gated_pod["spec"]["schedulingGates"] = [{"name": "example.com/test"}]
    names = [namespace.create(gated_pod) for gated_pod in (first, second)]
    for name in names:
        kubectl(cluster, "patch", "pod", name, "--type=merge", "-p", '{"spec": {"schedulingGates": null}}')
        namespace.wait_running(names[0])

    reasons = wait_for_why(cluster, names[1], "resourceClaimTemplateName")

    assert "separate request" not in reasons
    namespace.run(pod(namespace.template(SHARE), Box()))


def test_unreferenced_claim_is_reported_until_its_pod_is_deleted(cluster: Cluster, namespace: Namespace) -> None:
    document = pod(namespace.template(SHARE), Box(script="exec sleep 3600"))
    document["spec"]["containers"][0]["resources"] = {}
    name = namespace.run(document)

    wait_for_why(cluster, name, "it is running", "no container references it")
    wait_for_doctor(cluster, "no container references them", name, is_good=False)

    namespace.delete(name, grace_s=1)
    wait_for_doctor(cluster, "no unused claim holds a GPU", is_good=True)


def test_terminating_pod_on_a_node_without_the_driver_goes_after_the_advised_command(
    cluster: Cluster, namespace: Namespace
) -> None:
    name = namespace.run(pod(namespace.template(SHARE), Box()))
    kubectl(cluster, "label", "node", cluster.node_name, LABEL.replace("=true", "-"))
    try:
        wait_for_why(cluster, name, "it is running", "no vgpu-manager pod with dra-plugin")
        namespace.delete(name, grace_s=1)
        reasons = wait_for_why(cluster, name, "stays Terminating", "kubectl label node")
        (command,) = re.findall(r"`kubectl (label [^`]*)`", reasons)

        kubectl(cluster, *command.split())

        wait_until(lambda: name not in namespace.pods(), "the pod is gone", timeout_s=120)
    finally:
        kubectl(cluster, "label", "--overwrite", "node", cluster.node_name, LABEL)
        wait_for_doctor(cluster, "all vgpu-manager services are ready", is_good=True)
        namespace.vgpu.settle()


def _kind(arguments: tuple[str, ...]) -> str:
    """The resource type that follows the verb, if the message names one."""
    words = list(takewhile(lambda word: not word.startswith("-"), arguments[1:]))
    kind = words[0].partition("/")[0] if words and arguments[0] in ("get", "describe", "delete", "label", "scale") else ""
    return "" if advice.VALUE in kind else kind
