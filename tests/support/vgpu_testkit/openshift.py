"""A fake of OpenShift's admission by SecurityContextConstraints (SCC), for the fields that our pods and examples use.

Source: pkg/securitycontextconstraints of openshift/apiserver-library-go (September 2025), and the SCC restricted-v2 in
openshift/cluster-kube-apiserver-operator.
"""

import copy
from collections.abc import Iterable, Iterator
from typing import Any

Object = dict[str, Any]

FIRST_UID = 1_000_680_000
LEVEL = "s0:c26,c15"
# What OpenShift allocates to each namespace.
ANNOTATIONS = {"openshift.io/sa.scc.uid-range": f"{FIRST_UID}/10000", "openshift.io/sa.scc.mcs": LEVEL}
# With the namespace's ranges filled in. Every authenticated user may use it.
RESTRICTED: Object = {
    "metadata": {"name": "restricted-v2"},
    **dict.fromkeys(("allowHostDirVolumePlugin", "allowHostIPC", "allowHostNetwork", "allowHostPID", "allowHostPorts"), False),
    **dict.fromkeys(("allowPrivilegeEscalation", "allowPrivilegedContainer", "readOnlyRootFilesystem"), False),
    "allowedCapabilities": ["NET_BIND_SERVICE"],
    "requiredDropCapabilities": ["ALL"],
    "runAsUser": {"type": "MustRunAsRange", "uidRangeMin": FIRST_UID, "uidRangeMax": FIRST_UID + 9999},
    "seLinuxContext": {"type": "MustRunAs", "seLinuxOptions": {"level": LEVEL}},
    "fsGroup": {"type": "MustRunAs", "ranges": [{"min": FIRST_UID, "max": FIRST_UID}]},
    "supplementalGroups": {"type": "RunAsAny"},
    "seccompProfiles": ["runtime/default"],
    "volumes": ["configMap", "downwardAPI", "emptyDir", "persistentVolumeClaim", "projected", "secret"],
}
_SECCOMP = {"RuntimeDefault": "runtime/default", "Unconfined": "unconfined"}


class Rejected(Exception):
    """Raised with the fields that no SCC allows."""


def usable(objects: Iterable[Object], account: str, namespace: str) -> list[Object]:
    """The SCCs that RBAC lets a service account use. The most restrictive one comes first."""
    by_name = {(manifest["kind"], manifest["metadata"]["name"]): manifest for manifest in objects}
    subject = {"kind": "ServiceAccount", "name": account, "namespace": namespace}
    roles = [binding["roleRef"] for binding in by_name.values() if subject in binding.get("subjects", ())]
    names = {
        name
        for role in roles
        for rule in by_name[role["kind"], role["name"]]["rules"]
        if (rule.get("apiGroups"), rule.get("resources")) == (["security.openshift.io"], ["securitycontextconstraints"])
        if "use" in rule["verbs"]
        for name in rule["resourceNames"]
    }
    return [RESTRICTED, *(scc for (kind, name), scc in by_name.items() if kind == "SecurityContextConstraints" and name in names)]


def admit(pod: Object, constraints: Iterable[Object] = (RESTRICTED,)) -> Object:
    """The pod with the defaults of the first SCC that allows it, and with that SCC's name in an annotation.

    Raises:
        Rejected: none does.
    """
    required = pod.get("metadata", {}).get("annotations", {}).get("openshift.io/required-scc")
    errors = []
    for scc in (scc for scc in constraints if required in (None, scc["metadata"]["name"])):
        name, result = scc["metadata"]["name"], copy.deepcopy(pod)
        _set_defaults(result["spec"], scc)
        if not (fields := sorted(set(_violations(result["spec"], scc)))):
            result.setdefault("metadata", {}).setdefault("annotations", {})["openshift.io/scc"] = name
            return result
        errors.append(f"{name}: {', '.join(fields)}")
    raise Rejected("; ".join(errors) or f"{required}: not usable by the service account")


def containers(spec: Object) -> list[Object]:
    return [*spec.get("initContainers", ()), *spec["containers"]]


def _set_defaults(spec: Object, scc: Object) -> None:
    shared = spec.setdefault("securityContext", {})
    shared.setdefault("seLinuxOptions", scc["seLinuxContext"]["seLinuxOptions"])
    if scc["fsGroup"]["type"] == "MustRunAs":
        shared.setdefault("fsGroup", scc["fsGroup"]["ranges"][0]["min"])
    if scc["seccompProfiles"]:
        shared.setdefault("seccompProfile", {"type": "RuntimeDefault"})
    for container in containers(spec):
        own = container.setdefault("securityContext", {})
        if "runAsUser" not in shared | own:
            own["runAsUser"] = _uids(scc)[0]
        if "runAsNonRoot" not in shared | own and (shared | own)["runAsUser"] > 0:
            own["runAsNonRoot"] = True
        for capability in scc["requiredDropCapabilities"]:
            dropped = own.setdefault("capabilities", {}).setdefault("drop", [])
            dropped += [] if capability in dropped else [capability]
        if not scc["allowPrivilegeEscalation"]:
            own.setdefault("allowPrivilegeEscalation", False)


def _violations(spec: Object, scc: Object) -> Iterator[str]:
    shared = spec["securityContext"]
    yield from (
        f"host{suffix}" for suffix in ("PID", "IPC", "Network") if spec.get(f"host{suffix}") and not scc[f"allowHost{suffix}"]
    )
    # The ServiceAccount admission plugin runs earlier, and adds the token's volume.
    volumes = {kind for volume in spec.get("volumes", ()) for kind in volume if kind != "name"}
    volumes |= {"projected"} if spec.get("automountServiceAccountToken", True) else set()
    yield from volumes - (set(scc["volumes"]) - {"hostPath"}) - ({"hostPath"} if scc["allowHostDirVolumePlugin"] else set())
    if scc["fsGroup"]["type"] == "MustRunAs" and not any(
        id_range["min"] <= shared["fsGroup"] <= id_range["max"] for id_range in scc["fsGroup"]["ranges"]
    ):
        yield "fsGroup"
    for container in containers(spec):
        if not scc["allowHostPorts"] and any(port.get("hostPort") for port in container.get("ports", ())):
            yield "hostPort"
        yield from _container_violations(shared | container["securityContext"], scc)


def _container_violations(context: Object, scc: Object) -> Iterator[str]:
    seccomp = _SECCOMP[context["seccompProfile"]["type"]] if "seccompProfile" in context else ""
    is_violated = {
        "runAsUser": context["runAsUser"] not in _uids(scc),
        "seLinuxOptions": context["seLinuxOptions"] != scc["seLinuxContext"]["seLinuxOptions"],
        "seccompProfile": seccomp not in (scc["seccompProfiles"] or [""]),
        # The API server rejects a privileged container to which the SCC has added allowPrivilegeEscalation: false.
        "privileged": context.get("privileged") and not (scc["allowPrivilegedContainer"] and scc["allowPrivilegeEscalation"]),
        "allowPrivilegeEscalation": context.get("allowPrivilegeEscalation") and not scc["allowPrivilegeEscalation"],
        "capabilities": set(context.get("capabilities", {}).get("add", ())) - set(scc["allowedCapabilities"]),
    }
    return (field for field, violated in is_violated.items() if violated)


def _uids(scc: Object) -> range:
    strategy = scc["runAsUser"]
    first, last = ("uid", "uid") if strategy["type"] == "MustRunAs" else ("uidRangeMin", "uidRangeMax")
    return range(strategy[first], strategy[last] + 1)
