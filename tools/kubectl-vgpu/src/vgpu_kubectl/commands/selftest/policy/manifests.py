"""The Job and the ResourceClaim of a self-test.

The Job has a deadline and a TTL, and owns the claim. So Kubernetes deletes everything even if the client is killed.
"""

import re

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import REQUIRED
from vgpu_kubectl.model.installed.workloads import PLUGINS
from vgpu_state.files.selftest_log import PROBE_MODULE
from vgpu_state.objects import backup

CONTAINER = "probe"
TTL_S = 20  # leaves the client time to read the log of a failed pod
_LABELS = {"app.kubernetes.io/name": "vgpu-selftest", **backup.EXCLUDED}
_NOBODY = 65534
_UID_RANGE = "openshift.io/sa.scc.uid-range"  # FIRST/COUNT or FIRST-LAST


def plan_pod(installed: Document, node: Document | None, *, claim: str, limit_bytes: int, namespace: Document | None) -> Document:
    """Returns a pod spec that meets the restricted Pod Security Standard, and OpenShift's SCC restricted-v2.

    `installed` is the spec of a plugin's pod. `namespace` is the object of the pod's namespace, if it is readable.
    """
    image = next(container["image"] for container in installed["containers"] if container["name"] in PLUGINS)
    return {
        **_placement(installed, node),
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 2,
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "imagePullSecrets": installed.get("imagePullSecrets") or [],
        "securityContext": {
            "runAsNonRoot": True,
            "runAsUser": _user(namespace or {}),
            "runAsGroup": _NOBODY,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "resourceClaims": [{"name": "gpu", "resourceClaimName": claim}],
        "containers": [_container(image, limit_bytes)],
    }


def plan_job(name: str, pod: Document, *, lifetime_s: int) -> Document:
    return {
        "kind": "Job",
        "metadata": {"name": name, "labels": _LABELS},
        "spec": {
            "backoffLimit": 0,
            "activeDeadlineSeconds": lifetime_s,
            "ttlSecondsAfterFinished": TTL_S,
            "template": {"metadata": {"labels": _LABELS}, "spec": pod},
        },
    }


def plan_short_form(name: str, pod: Document, limits: Document) -> Document:
    """Returns a pod with the spec `pod`, but with these limits instead of its claim."""
    (container,) = pod["containers"]
    resources = {"requests": container["resources"]["requests"], "limits": {**container["resources"]["limits"], **limits}}
    spec = {**pod, "resourceClaims": [], "containers": [{**container, "resources": resources}]}
    return {"kind": "Pod", "metadata": {"name": name, "labels": _LABELS}, "spec": spec}


def plan_claim(job: Document, limit_bytes: int) -> Document:
    """Returns the claim for a created Job. It requests the least compute, because the memory checks launch no kernel."""
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": job["metadata"]["name"], "uid": job["metadata"]["uid"]}
    share = {"deviceClassName": "vgpu-manager", "capacity": {"requests": {"cores": "1", "memory": f"{limit_bytes >> 20}Mi"}}}
    return {
        "kind": "ResourceClaim",
        "metadata": {"name": owner["name"], "labels": _LABELS, "ownerReferences": [owner]},
        "spec": {"devices": {"requests": [{"name": "gpu", "exactly": share}]}},
    }


def _user(namespace: Document) -> int:
    """Returns the pod's UID, which on OpenShift is the first of the namespace's range.

    The pod cannot leave the choice to OpenShift, which assigns no user in namespaces such as `default`: the image's user is root.
    """
    annotations = fields.annotations(namespace)
    first = re.match(r"([1-9][0-9]{0,9})[/-]", annotations.get(_UID_RANGE, ""))
    return int(first[1]) if first else _NOBODY


def _placement(installed: Document, node: Document | None) -> Document:
    """Returns the tolerations and affinity.

    They select any schedulable node that the DaemonSet tolerates, or the named node with all its taints, even if it is cordoned.
    """
    tolerations = installed.get("tolerations") or []
    if node is None:
        # The DaemonSet controller adds these, for nodes that are cordoned or under pressure.
        return {
            "tolerations": [
                toleration for toleration in tolerations if not toleration.get("key", "").startswith("node.kubernetes.io/")
            ]
        }
    taints = fields.sequence(node, "spec", "taints")
    # Not nodeName: it bypasses the scheduler, which allocates the claim.
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node["metadata"]["name"]]}]}
    return {
        "tolerations": [
            *tolerations,
            *({"key": taint["key"], "operator": "Exists", "effect": taint["effect"]} for taint in taints),
        ],
        "affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}},
    }


def _container(image: str, limit_bytes: int) -> Document:
    return {
        "name": CONTAINER,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python", "-m", PROBE_MODULE, str(limit_bytes)],
        "resources": {
            "claims": [{"name": "gpu"}],
            "requests": {"cpu": "100m", "memory": "256Mi"},
            "limits": {"cpu": "1", "memory": "2Gi"},
        },
        "securityContext": {"readOnlyRootFilesystem": True, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
