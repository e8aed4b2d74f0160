"""kubectl's conventions: references such as pod/NAME, -n, -A, and flags in any position."""

import json
from argparse import ArgumentTypeError

import pytest

from vgpu_kubectl.output.arguments.order import normalize_arguments
from vgpu_kubectl.output.arguments.references import parse_pod
from vgpu_kubectl.parser import cluster_parser
from vgpu_testkit.kubectl.documents import claim, share_device, slice_of
from vgpu_testkit.kubectl.tenant import Tenant
from vgpu_testkit.kubectl.terminal import NOTEBOOK, Terminal
from vgpu_testkit.messages import Mentions


@pytest.mark.parametrize(
    ("typed", "plain"),
    [
        ("-n top --context who describe pod/a", "describe a -n top --context who"),
        ("-ojson -A why pods/a", "why a -A -o json"),
        ("describe pod -n team a", "describe a -n team"),
        ("describe pod --kubec file", "describe pod --kubeconfig file"),
        ("--dry-run resize po a --memory 1Gi", "resize a --memory 1Gi --dry-run"),
        ("-o yaml doctor node/a", "doctor a -o yaml"),
        ("bundle nodes a", "bundle a"),
        ("quiet no/a", "quiet a"),
        ("-n team selftest node/a", "selftest a -n team"),
    ],
)
def test_forms_are_equivalent(typed: str, plain: str) -> None:
    parser = cluster_parser()

    assert parser.parse_args(normalize_arguments(typed.split(), parser)) == parser.parse_args(plain.split())


@pytest.mark.parametrize("text", ["node/a", "deploy/a", "deployment.apps/a", "pod/", "", "a?watch=1", "a/b/c"])
def test_reference_to_anything_but_a_pod_is_rejected(text: str) -> None:
    with pytest.raises(ArgumentTypeError):
        parse_pod(text)


@pytest.mark.parametrize("typed", ["describe -A notebook", "describe default/notebook", "-n default describe pod/notebook"])
def test_pod_is_found_outside_the_namespace_of_the_context(terminal: Terminal, typed: str) -> None:
    assert terminal.type(*typed.split(), namespace="team").stdout.startswith("Pod default/notebook on node-a")


@pytest.mark.parametrize(
    ("typed", "error"),
    [("-A notebook", "default, team"), ("-A nobody", "no pod nobody"), ("team/notebook -n default", "omit -n")],
)
def test_pod_must_be_unambiguous(terminal: Terminal, typed: str, error: str) -> None:
    terminal.objects["pods"].append(NOTEBOOK | {"metadata": {"namespace": "team", "name": "notebook"}})

    shown = terminal.type("why", *typed.split())

    assert (shown.returncode, shown.stderr) == (1, Mentions(error))


def test_namespace_limits_the_named_pods_but_not_the_totals(terminal: Terminal) -> None:
    theirs = claim("theirs", "job", device="vgpu-3", gib=4, cores=10)
    theirs["metadata"]["namespace"] = "team"
    terminal.objects["resourceclaims"].append(theirs)

    top, who = terminal.type("top", "-n", "team").stdout, terminal.type("who", "node-a", "-n", "team").stdout

    assert top == Mentions("12.0", "40 %", "team/job (1 in other namespaces)")
    assert who == Mentions("team/job", "outside namespace team: 1")
    assert "notebook" not in top + who
    assert "default/notebook" in terminal.type("top", "pods", "-n", "team", "-A").stdout
    assert len(json.loads(terminal.type("top", "-n", "team", "-o", "json").stdout)["gpus"][0]["holders"]) == 2


def test_gpu_of_a_node_that_is_called_node_is_still_found(terminal: Terminal) -> None:
    terminal.objects["resourceslices"].append(slice_of("node", share_device(1), share_device(2)))

    (gpu,) = json.loads(terminal.type("who", "node/2", "-o", "json").stdout)["gpus"]

    assert (gpu["node"], gpu["number"]) == ("node", 2)


@pytest.mark.parametrize("typed", ["deploy/web", "deployments web", "-A deployment.apps/web", "rs/web-1"])
def test_workload_is_described_by_a_running_pod(terminal: Terminal, typed: str) -> None:
    tenant = Tenant(terminal)
    current = tenant.revision(tenant.workload("Deployment", "web", 25), 1, 25)
    tenant.pending("web-a", 25, "no room", current)
    tenant.running("web-b", 25, current)["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    tenant.running("web-c", 25, current)
    tenant.running("stranger", 8)

    lines = terminal.type("describe", *typed.split()).stdout.splitlines()

    assert lines[0] == "Pod default/web-c on node-a"
    assert lines[-1] == Mentions("has 3 pods. Not shown: web-a, web-b")


@pytest.mark.parametrize(
    ("typed", "error"),
    [("deploy/web", "deployment/web has no pods; see `kubectl vgpu why deployment/web -n default`"), ("job/web", "not found")],
)
def test_workload_without_a_pod_cannot_be_described(terminal: Terminal, typed: str, error: str) -> None:
    Tenant(terminal).workload("Deployment", "web", 25)

    shown = terminal.type("describe", typed)

    assert (shown.returncode, shown.stderr) == (1, Mentions(error))


def test_suggested_command_repeats_kubectls_flags_except_secrets(terminal: Terminal) -> None:
    tenant = Tenant(terminal)
    tenant.set_budget(memory="4Gi")
    tenant.unclaimed("new", 8, tenant.workload("DaemonSet", "x", 8))

    done = terminal.type("--as", "jane", "why", "--token", "s3cret", "new", "--password=s3cret", "--insecure-skip-tls-verify")

    assert (done.stdout, "s3cret" in done.stdout) == (Mentions("memory=4Gi --as=jane --insecure-skip-tls-verify"), False)


def test_global_flag_without_its_value_is_rejected(terminal: Terminal) -> None:
    done = terminal.type("top", "--as")

    assert (done.returncode, done.stderr) == (2, Mentions("--as"))
