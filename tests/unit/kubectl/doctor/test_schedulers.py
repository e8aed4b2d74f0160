"""`kubectl vgpu doctor` warns of second schedulers that may be too old, and of no others."""

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.commands.doctor.policy.scheduler_checks import check_schedulers, read_schedulers
from vgpu_testkit.kubectl.documents import Object, claim
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

NO_API, TWICE, UNKNOWN = "too old for resource.k8s.io/v1", "allocate a GPU twice", "unknown Kubernetes version"
UPSTREAM = "registry.k8s.io/kube-scheduler"


def deployment(name: str, *images: str, namespace: str = "tools", replicas: int = 1, args: tuple[str, ...] = ()) -> Object:
    containers = [{"image": image, "args": list(args)} for image in images]
    spec = {"replicas": replicas, "template": {"spec": {"containers": containers}}}
    return {"metadata": {"namespace": namespace, "name": name}, "spec": spec}


def pod(name: str, scheduler: str, claim_name: str, phase: str = "Pending") -> Object:
    spec = {"schedulerName": scheduler, "containers": [], "resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "t"}]}
    status = {"phase": phase, "resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": claim_name}]}
    return {"metadata": {"namespace": "default", "name": name}, "spec": spec, "status": status}


def notes(*deployments: Object, version: str = "v1.37.2", **pods: list[str]) -> list[str]:
    return [finding.said for finding in check_schedulers(list(read_schedulers(deployments)), pods, version)]


def findings(terminal: Terminal) -> list[Object]:
    return [finding for finding in json_output(terminal, doctor, node="")["findings"] if "scheduler" in finding["said"]]


@pytest.mark.parametrize(
    ("image", "risk"),
    [
        (f"{UPSTREAM}:v1.30.14", NO_API),
        ("registry.cn-hangzhou.aliyuncs.com/google_containers/kube-scheduler:v1.28.15", NO_API),
        ("mirror.example.com:5000/kube-scheduler-amd64:v1.34.0", TWICE),
        (f"{UPSTREAM}:v1.35.12@sha256:0123", TWICE),
        ("public.ecr.aws/eks-distro/kubernetes/kube-scheduler:v1.36.1-eks-1-36-2", TWICE),
        ("registry.k8s.io/scheduler-plugins/kube-scheduler:v0.34.7", TWICE),
        ("docker.io/volcanosh/vc-scheduler:v1.15.1", TWICE),
        (f"{UPSTREAM}:v1.36.2", "with a constraint Pending"),
        ("volcanosh/vc-scheduler:v1.16.0-alpha.1", TWICE),
        ("volcanosh/vc-scheduler:v1.16.0", UNKNOWN),
        ("ghcr.io/kai-scheduler/kai-scheduler/scheduler:v0.18.3", UNKNOWN),
        ("apache/yunikorn:scheduler-1.9.0", UNKNOWN),
        (f"{UPSTREAM}@sha256:0123", UNKNOWN),
        (f"{UPSTREAM}:latest", UNKNOWN),
        (f"{UPSTREAM}:2026.1.5", UNKNOWN),
    ],
)
def test_risk_is_read_from_the_image(image: str, risk: str) -> None:
    assert notes(deployment("second", "example.com/sidecar:v1.0.0", image)) == [Mentions("tools/second", risk)]


@pytest.mark.parametrize(
    "harmless",
    [
        deployment("second", f"{UPSTREAM}:v1.36.3"),
        deployment("second", "registry.k8s.io/scheduler-plugins/kube-scheduler:v0.37.0"),
        deployment("stopped", f"{UPSTREAM}:v1.30.14", replicas=0),
        deployment("kube-scheduler", f"{UPSTREAM}:v1.36.0", namespace="kube-system"),
        deployment("hosted-cluster", "registry.k8s.io/kube-apiserver:v1.30.14", f"{UPSTREAM}:v1.30.14"),
        deployment("airflow-scheduler", "apache/airflow:2.9.0"),
        deployment("descheduler", "registry.k8s.io/descheduler/descheduler:v0.30.0"),
        deployment("others", "apache/yunikorn:admission-1.9.0", "ghcr.io/kai-scheduler/kai-scheduler/binder:v0.18.3"),
    ],
)
def test_recent_stopped_and_unrelated_deployments_are_not_reported(harmless: Object) -> None:
    assert notes(harmless) == []


@pytest.mark.parametrize(("tag", "expected"), [("v1.35.0", []), ("v1.34.9", [Mentions("too old")])])
def test_older_cluster_needs_only_a_scheduler_of_its_own_minor_version(tag: str, expected: list[str]) -> None:
    assert notes(deployment("second", f"{UPSTREAM}:{tag}"), version="v1.35.4") == expected


@pytest.mark.parametrize(
    ("scheduler", "name"),
    [
        (deployment("user-scheduler", f"{UPSTREAM}:v1.30.14"), "hub-user-scheduler"),
        (deployment("vgpu-manager-scheduler", f"{UPSTREAM}:v1.28.15"), "vgpu-scheduler"),
        (deployment("batch", "volcanosh/vc-scheduler:v1.15.1"), "volcano"),
        (deployment("batch", "volcanosh/vc-scheduler:v1.15.1", args=("--scheduler-name=gang",)), "gang"),
    ],
)
def test_pods_are_named_with_the_deployment_that_schedules_them(scheduler: Object, name: str) -> None:
    assert notes(scheduler, **{name: ["default/job"]}) == [Mentions(scheduler["metadata"]["name"], "too old", "default/job")]


def test_pods_of_a_recent_scheduler_are_not_reported() -> None:
    assert notes(deployment("second", f"{UPSTREAM}:v1.37.2"), second=["default/job"]) == []


def test_only_active_pods_with_our_claims_reveal_an_unknown_scheduler(terminal: Terminal) -> None:
    foreign = claim("nic", "network", device="nic-0")
    foreign["status"]["allocation"]["devices"]["results"][0]["driver"] = "dra.example.com"
    extended = pod("by-name", "custom", "none")
    extended["status"]["extendedResourceClaimStatus"] = {"resourceClaimName": "held"}
    terminal.objects["deployments"] = []
    terminal.objects["resourceclaims"] += [claim("held", "running", device="gpu-0"), foreign]
    terminal.objects["pods"] += [
        extended,
        pod("waiting", "custom", "waiting"),
        pod("running", "custom", "held", "Running"),
        pod("done", "custom", "held", "Succeeded"),
        pod("network", "custom", "nic"),
        pod("usual", "default-scheduler", "held"),
        pod("on-gke", "gke.io/optimize-utilization-scheduler", "held"),
    ]

    assert findings(terminal) == [
        {
            "verdict": "note",
            "said": "the scheduler custom is built on an unknown Kubernetes version, and may be too old for this driver's "
            "ResourceSlices; these pods with GPU claims use it: default/by-name, default/running, default/waiting",
            "advice": "unless it is a profile of the cluster's own scheduler, use default-scheduler for pods with GPU claims, or "
            "a scheduler built on Kubernetes 1.36.3 or later: docs/use/doctor.md#second-schedulers",
        }
    ]


def test_unused_old_scheduler_is_a_note(terminal: Terminal) -> None:
    terminal.objects["deployments"] = [deployment("user-scheduler", f"{UPSTREAM}:v1.30.14")]

    assert [(finding["verdict"], finding["said"]) for finding in findings(terminal)] == [
        ("note", Mentions("user-scheduler", NO_API))
    ]


def test_missing_permission_is_a_note(terminal: Terminal) -> None:
    terminal.objects["deployments"] = None

    assert [(finding["verdict"], finding["said"]) for finding in findings(terminal)] == [("note", Mentions("lack permission"))]


def test_each_old_scheduler_is_named_with_only_its_own_pods() -> None:
    stopped = deployment("stopped", f"{UPSTREAM}:v1.30.14", replicas=0)
    batch = deployment("batch", "volcanosh/vc-scheduler:v1.15.1")

    assert notes(stopped, batch, **{"team-volcano": ["default/job"], "custom": ["default/another"]}) == [
        Mentions("tools/batch", "use it: default/job"),
        Mentions("scheduler custom", "use it: default/another"),
    ]


@pytest.mark.parametrize("version", ["v1.36.2", "unknown"])
def test_cluster_that_may_have_shared_counters_needs_a_scheduler_that_handles_them(version: str) -> None:
    assert notes(deployment("second", f"{UPSTREAM}:v1.36.1"), version=version) == [Mentions(TWICE)]
