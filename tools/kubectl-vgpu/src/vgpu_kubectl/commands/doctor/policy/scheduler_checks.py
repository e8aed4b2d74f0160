"""Checks of second schedulers, whose DRA allocator can be older than the cluster's. Pure."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.device_config import NVIDIA_CLASSES
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.defects import LEAKING_RELEASE, Release, parse_release
from vgpu_kube.scheduling.schedulers import is_kube_scheduler
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, note
from vgpu_kubectl.commands.doctor.policy.cluster_checks import DEVICE_CLASSES, FULL_SUPPORT, OLDEST
from vgpu_kubectl.explain.unscheduled.unknowns import scheduler_of
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.snapshot import full_name
from vgpu_state import driver

_CLASSES = (*DEVICE_CLASSES, driver.HOTPLUG_CLASS, driver.ADMIN_CLASS, *NVIDIA_CLASSES)
_HANDLES_COUNTERS = (1, 36, 3)
_PAGE = markup("docs/use/doctor.md#second-schedulers")
_KUBE_SCHEDULER = re.compile(r"(?:^|/)kube-scheduler(?:-\w+)?(?::(?P<tag>[^/]*))?$")
# The Kubernetes releases that Volcano 1.15.1 and 1.16.0-alpha.1 are built on.
_VOLCANO_RELEASES = {
    re.compile(r"(?:^|/)vc-scheduler:v?1\.(?:\d|1[0-5])\."): (1, 35, 3),
    re.compile(r"(?:^|/)vc-scheduler:v?1\.16\.0-alpha\.[01]$"): (1, 36, 1),
}
# By default schedulerName. The tags of these images are not Kubernetes versions.
_PRODUCTS = {
    "volcano": re.compile(r"(?:^|/)vc-scheduler(?::|$)"),
    "kai-scheduler": re.compile(r"(?:^|/)kai-scheduler/scheduler(?::|$)"),
    "yunikorn": re.compile(r"(?:^|/)yunikorn:scheduler-"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Scheduler:
    """A Deployment that runs a scheduler. `release` is the newest Kubernetes that it can be built on, or None if unknown."""

    deployment: str
    image: str
    release: Release | None
    names: frozenset[str]

    def serves(self, scheduler_name: str) -> bool:
        """Estimates whether it handles this schedulerName.

        Its profiles are in a configuration file, which is not read. JupyterHub prefixes the name with its Helm release.
        """
        return scheduler_name in self.names or any(scheduler_name.endswith(f"-{name}") for name in self.names)


def read_schedulers(deployments: Iterable[Document]) -> Iterator[Scheduler]:
    """Yields the second schedulers that are recognized by their image."""
    for deployment in deployments:
        # A control plane that runs in pods has a Deployment of this name, also if it belongs to a hosted cluster.
        if deployment["spec"].get("replicas") == 0 or deployment["metadata"]["name"] == "kube-scheduler":
            continue
        containers = deployment["spec"]["template"]["spec"]["containers"]
        if not any("kube-apiserver" in container.get("image", "") for container in containers):
            yield from filter(None, (_read_scheduler(deployment, container) for container in containers))


def group_pods(pods: Iterable[Document], claims: Collection[str]) -> dict[str, list[str]]:
    """Returns the pods that use one of these claims and a second scheduler, by schedulerName. All names have their namespace."""
    by_scheduler: defaultdict[str, list[str]] = defaultdict(list)
    for pod in pods:
        names = fields.all_claim_names(pod)
        if not is_kube_scheduler(scheduler_of(pod)) and any(f"{pod['metadata']['namespace']}/{name}" in claims for name in names):
            by_scheduler[scheduler_of(pod)].append(full_name(pod))
    return dict(by_scheduler)


def is_our_claim(claim: Document) -> bool:
    """Returns whether the claim has a device of this driver, or is unallocated and requests one of its DeviceClasses."""
    if fields.allocation(claim):
        return any(result.get("driver") == driver.NAME for result in fields.allocation_results(claim))
    requests = fields.device_requests(claim)
    alternatives = (
        alternative for request in requests for alternative in request.get("firstAvailable") or [request.get("exactly") or {}]
    )
    return any(alternative.get("deviceClassName") in _CLASSES for alternative in alternatives)


def check_schedulers(schedulers: Sequence[Scheduler], pods: Mapping[str, list[str]], version: str) -> Iterator[Finding]:
    """Reports the schedulers that are not known to be recent enough. `version` is the API server's."""
    needed = _needed_release(parse_release(version) or FULL_SUPPORT)
    shown = ".".join(map(str, needed))
    advice = markup(
        t"use default-scheduler for pods with GPU claims, or a scheduler built on Kubernetes {shown} or later: {_PAGE}"
    )
    for scheduler in schedulers:
        if scheduler.release is None or scheduler.release < needed:
            users = sorted(pod for name, pod_names in pods.items() if scheduler.serves(name) for pod in pod_names)
            used = f"; these pods with GPU claims use it: {join_names(users)}" if users else ""
            yield note(f"the scheduler {scheduler.deployment} ({scheduler.image}) {_risk(scheduler.release)}{used}", advice)
    for name, users in sorted(pods.items()):
        if not any(scheduler.serves(name) for scheduler in schedulers):
            message = f"the scheduler {name} {_risk(None)}; these pods with GPU claims use it: {join_names(sorted(users))}"
            yield note(message, markup(t"unless it is a profile of the cluster's own scheduler, {advice}"))


def _read_scheduler(deployment: Document, container: Document) -> Scheduler | None:
    image = container.get("image", "").partition("@")[0]
    names = {name for name, pattern in _PRODUCTS.items() if pattern.search(image)}
    upstream = _KUBE_SCHEDULER.search(image)
    if not names and not upstream:
        return None
    volcano = next((release for pattern, release in _VOLCANO_RELEASES.items() if pattern.search(image)), None)
    release = _release_of_tag(upstream["tag"] or "") if upstream else volcano
    words = " ".join((*(container.get("command") or ()), *(container.get("args") or ())))
    names |= {deployment["metadata"]["name"], *re.findall(r"--scheduler-name[= ](\S+)", words)}
    names |= {"vgpu-scheduler"} if "vgpu-manager-scheduler" in names else set()
    return Scheduler(deployment=full_name(deployment), image=image, release=release, names=frozenset(names))


def _release_of_tag(tag: str) -> Release | None:
    """Returns the Kubernetes version for an image tag. scheduler-plugins v0.X.Y is built on Kubernetes 1.X.Y."""
    release = parse_release(tag)
    return (1, *release[1:]) if release and release[0] <= 1 else None


def _needed_release(cluster: Release) -> Release:
    """Returns the oldest scheduler that can handle this cluster's ResourceSlices.

    dra-plugin publishes shared counters only if the cluster's own scheduler handles them.
    """
    return _HANDLES_COUNTERS if cluster >= FULL_SUPPORT else max(OLDEST, (*cluster[:2], 0))


def _risk(release: Release | None) -> str:
    if release is None:
        return "is built on an unknown Kubernetes version, and may be too old for this driver's ResourceSlices"
    if release < OLDEST:
        return "is too old for resource.k8s.io/v1, so it may never allocate a pod's GPU claims"
    if release == LEAKING_RELEASE:
        return "can keep a claim with a constraint Pending although GPUs are free"
    return "is too old for this driver's ResourceSlices, so it can leave shares Pending or allocate a GPU twice"
