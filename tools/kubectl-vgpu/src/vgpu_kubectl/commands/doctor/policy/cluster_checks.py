"""Checks of cluster-wide state: the Kubernetes version, device classes, admission policies, quotas and leftover claims."""

import re
from collections.abc import Collection, Iterable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.pods import quota_keys
from vgpu_kube.scheduling import defects
from vgpu_kubectl.commands.doctor.finding import Finding, good, join_names, note, wrong
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model.documents import has_hotplug_device
from vgpu_kubectl.model.messages.explanation import REINSTALL, add_component
from vgpu_state import driver

DEVICE_CLASSES = ("gpu-manager", "mig-manager", "vgpu-manager")
POLICIES = ("vgpu-manager-claim-protection", "vgpu-manager-events", "vgpu-manager-requests", "vgpu-manager-slices")
EXTENSION_POLICY = "vgpu-manager-extensions"
OLDEST, FULL_SUPPORT = (1, 34, 0), (1, 36, 2)  # docs/reference/compatibility.md
_NEEDS_GATE = "without the feature gate DRAConsumableCapacity, each share takes a whole GPU; "
_PREFIX = "vgpu-manager-"
_GRACE_PERIOD = timedelta(minutes=5)
_WHOLE_DEVICES = re.compile("nvidia[.]com/(gpu$|mig-)|deviceclass")
_SHARE_QUOTAS = (
    f"{driver.NAME}/",
    f"requests.{driver.NAME}/",
    f"limits.{driver.NAME}/",
    "vgpu-manager.deviceclass.resource.k8s.io/devices",
)


def check_release(version: str) -> Finding:
    """Checks whether this Kubernetes version, such as "v1.37.2", has the features that the driver needs."""
    release = defects.parse_release(version) or (0, 0, 0)
    sharing = _NEEDS_GATE if release < (1, 36, 0) else ""
    if release == defects.LEAKING_RELEASE:
        return note(
            f"Kubernetes is {version}; its scheduler can keep a claim with a constraint Pending although GPUs are free, and "
            "ignores DeviceTaintRules; topology preferences are disabled",
            markup(t"{defects.LEAK_REMEDY}: {Link(defects.PAGE)}"),
        )
    if release >= OLDEST and defects.SchedulerDefect.CRASHES in defects.defects_of(release):
        return note(
            f"Kubernetes is {version}; some features require 1.36.2, and with the feature gate DRAConsumableCapacity, a request "
            "for several shares crashes its scheduler",
            add_component("webhook")
            .after(f"{sharing}upgrade Kubernetes, or ")
            .before(markup(t", which rejects such requests: {Link(defects.PAGE)}")),
        )
    if release >= FULL_SUPPORT:
        return good(f"Kubernetes is {version}")
    if release >= OLDEST:
        return note(
            f"Kubernetes is {version}; some features require 1.36.2",
            markup(t"{sharing}see docs/reference/compatibility.md, and upgrade if you can"),
        )
    return wrong(f"Kubernetes is {version}; shares of GPUs need 1.34 or newer", "upgrade it, or install only device-plugin")


def check_classes(found: Collection[str]) -> Finding:
    missing = [name for name in DEVICE_CLASSES if name not in found]
    if missing:
        return wrong(f"the device classes {join_names(missing)} are missing, so claims cannot reference them", REINSTALL)
    return good(f"the device classes {join_names(list(DEVICE_CLASSES))} are installed")


def check_policies(found: Collection[str]) -> Finding:
    missing = [name for name in POLICIES if name not in found]
    if missing:
        return wrong(
            f"the admission policies {join_names(missing)} are missing, which weakens the isolation of nodes and tenants",
            REINSTALL,
        )
    return good("the admission policies are installed")


def check_bindings(policies: Collection[str], bindings: Iterable[Document]) -> Iterator[Finding]:
    """Reports policies without a binding, which have no effect, and bindings whose policy was deleted."""
    specs = [binding["spec"] for binding in bindings if binding["spec"]["policyName"].startswith(_PREFIX)]
    enforced = {spec["policyName"] for spec in specs if "Deny" in spec["validationActions"]}
    if unbound := sorted(name for name in policies if name.startswith(_PREFIX) and name not in enforced):
        yield wrong(
            f"the admission policies {join_names(unbound)} have no binding that denies, so they are not enforced", REINSTALL
        )
    if deleted := sorted(enforced.difference(policies, POLICIES, [EXTENSION_POLICY])):
        yield wrong(f"the admission policies {join_names(deleted)} are missing, so their bindings enforce nothing", REINSTALL)


def check_without_hotplug_class(slices: Iterable[Document]) -> Iterator[Finding]:
    """Reports the missing DeviceClass for GPU hotplug if a node publishes its device. Call it only if the class is missing."""
    if any(map(has_hotplug_device, slices)):
        yield wrong(f"the device class {driver.HOTPLUG_CLASS} is missing, so pods that opt in to attach stay Pending", REINSTALL)


def check_without_admin_class(slices: Iterable[Document]) -> Iterator[Finding]:
    ours = (resource_slice["spec"] for resource_slice in slices if resource_slice["spec"].get("driver") == driver.NAME)
    if any(device["name"] == driver.ADMIN_DEVICE for spec in ours for device in spec.get("devices") or ()):
        yield wrong(f"the device class {driver.ADMIN_CLASS} is missing, so admin access waits for idle GPUs", REINSTALL)


def check_without_extension_policy(slices: Iterable[Document]) -> Iterator[Finding]:
    """Reports the missing EXTENSION_POLICY if a node accepts extensions. Call it only if the policy is missing."""
    devices = (
        device
        for resource_slice in slices
        if resource_slice["spec"].get("driver") == driver.NAME
        for device in resource_slice["spec"].get("devices") or ()
    )
    if any(driver.RESIZABLE in (device.get("attributes") or {}) for device in devices):
        yield wrong(f"the admission policy {EXTENSION_POLICY} is missing, so users can resize pods they cannot patch", REINSTALL)


def find_quotas_without_shares(quotas: Iterable[Document]) -> list[tuple[str, str]]:
    """Returns the namespace and name of each quota on whole GPUs or MIG devices that does not also count shares."""
    limits = ((quota["metadata"], fields.mapping(quota, "spec", "hard")) for quota in quotas)
    return sorted(
        (metadata["namespace"], metadata["name"])
        for metadata, resources in limits
        if any(map(_WHOLE_DEVICES.search, filter(quota_keys.GPUS.search, resources)))
        and not any(resource.startswith(_SHARE_QUOTAS) for resource in resources)
    )


def check_quotas_without_shares(quotas: Iterable[tuple[str, str]], namespaces: Iterable[Document]) -> Iterator[Finding]:
    """Reports the quotas whose namespace is known to have no budget. Admission denies its shares, which would escape them."""
    metadata = (namespace["metadata"] for namespace in namespaces)
    unlimited = {entry["name"] for entry in metadata if {MEMORY_LABEL, CORES_LABEL}.isdisjoint(entry.get("labels") or ())}
    if names := [f"{namespace}/{name}" for namespace, name in quotas if namespace in unlimited]:
        yield note(
            f"these ResourceQuotas cannot count shares, so their namespaces get none: {join_names(names)}",
            markup(t"give each namespace a budget with the label {MEMORY_LABEL}: docs/operate/budgets.md"),
        )


def check_sharing(slices: Iterable[Document]) -> Iterator[Finding]:
    """Reports a cluster that cannot share devices.

    Without the feature gate DRAConsumableCapacity, the API server drops `allowMultipleAllocations` from our devices.
    """
    ours = (document["spec"] for document in slices if document["spec"].get("driver") == driver.NAME)
    shares = (device for spec in ours for device in spec.get("devices") or () if re.fullmatch(r"vgpu-\d+", device["name"]))
    first = next(shares, None)
    if first and not any(device.get("allowMultipleAllocations") for device in chain([first], shares)):
        yield wrong(
            "this cluster cannot share a device, so each share takes a whole GPU",
            markup(
                "upgrade to Kubernetes 1.36, or enable the feature gate DRAConsumableCapacity: docs/reference/compatibility.md"
            ),
        )


def check_claims(claims: Iterable[Document], *, now: datetime) -> Iterator[Finding]:
    """Reports claims that hold a GPU although they were deleted or have no pod."""
    stuck, unused, shrinking = list[str](), list[str](), list[str]()
    for claim in claims:
        status, metadata = claim.get("status") or {}, claim["metadata"]
        results = fields.allocation_results(claim)
        if not any(result.get("driver") == driver.NAME and result["device"] not in driver.NOT_GPUS for result in results):
            continue
        name = f"{metadata['namespace']}/{metadata['name']}"
        if is_old(metadata.get("deletionTimestamp"), now):
            (shrinking if target_of_claim(claim) else stuck).append(name)
        elif not status.get("reservedFor") and is_old((status["allocation"]).get("allocationTimestamp"), now):
            unused.append(name)
    yield from _pending_shrinks(shrinking)
    if stuck:
        yield wrong(
            f"these claims were deleted, and still hold a GPU: {join_names(stuck)}",
            markup(
                "`kubectl vgpu top pods -A` lists their pods, which must terminate first; if one is stuck in Terminating, "
                "`kubectl vgpu why POD -n NAMESPACE` shows what it waits for"
            ),
        )
    if unused:
        yield wrong(
            f"these claims hold a GPU, and no pod uses them: {join_names(unused)}", "delete them, or the GPU stays allocated"
        )
    if not stuck and not unused:
        yield good("no unused claim holds a GPU")


def _pending_shrinks(names: list[str]) -> Iterator[Finding]:
    if names:
        advice = markup("run `kubectl vgpu why POD -n NAMESPACE` on their companion pods to see what they wait for")
        yield note(f"these extensions were deleted, and still hold their share: {join_names(names)}", advice)


def is_old(moment: str | None, now: datetime) -> bool:
    return moment is not None and now - datetime.fromisoformat(moment).astimezone(UTC) > _GRACE_PERIOD
