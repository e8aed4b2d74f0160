"""The shapes of all commands that the plugin's advice can print, each with the reason why it is safe. Pure.

A warning does not make a command safe. Tests reject a printed command that has no shape here, so a new one needs its reason.

A new or larger share can take memory that is lent, and dra-plugin then stops its borrower. Where the user can see such a loan,
`Facts.protect_borrowers` puts an edit into words, and `resize` needs --force.
"""

import re
import shlex
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Shape:
    """A kind of command. `pattern` matches its words without `kubectl`, quotes, the namespace and the flags of the cluster.

    If it `stops_pods`, `reason` says why that is its stated purpose. Otherwise it says why its failure stops nothing.
    """

    name: str
    pattern: re.Pattern[str]
    reason: str
    stops_pods: bool = False


_ONLY_IF_HARMLESS = (
    "`changes.plan_edit` keeps it only for a Deployment that runs each old pod until a new one is ready, for a CronJob, whose "
    "current Jobs it does not change, and for a workload without a running pod"
)
_WORKLOAD = r"(deployment|statefulset|daemonset|cronjob)/\S+"

SHAPES = (
    Shape(
        "read",
        re.compile(r"(vgpu (why|doctor|top|describe|recommend|who|version)|get|describe|logs|cluster-info)\b[^|]*"),
        "It only reads",
    ),
    Shape(
        "resize",
        re.compile(r"vgpu resize (?!.*--force).*"),
        "The scheduler and the webhook decide, and a rejected resize changes nothing",
    ),
    Shape("set resources", re.compile(rf"set resources {_WORKLOAD} .*"), _ONLY_IF_HARMLESS),
    Shape(
        "patch template", re.compile(rf"patch {_WORKLOAD} .*(/spec/template/spec/tolerations|\"template\":).*"), _ONLY_IF_HARMLESS
    ),
    Shape("tolerate", re.compile(r"patch pod/\S+ --type=json -p .*/spec/tolerations.*"), "It changes only a pod that waits"),
    Shape("retry", re.compile(r"annotate (--overwrite \S+ refreshed|\S+ --overwrite try)=\S+"), "No pod template changes"),
    Shape(
        "recreate waiting pod",
        re.compile(r"(apply view-last-applied pod/\S+ \| set resources --local .*|get pod/\S+ -o yaml) \| replace --force .*"),
        "It is printed only for a pod that waits or has terminated",
    ),
    Shape(
        "delete pod",
        re.compile(r"delete pod/\S+ --timeout=5m"),
        "The pod waits, and its controller replaces it. A running pod is named only to stop it: it is idle, or it blocks its "
        "node with a device of a removed device plugin, or it leads a group that lacks pods while nothing else can end",
        stops_pods=True,
    ),
    Shape(
        "force deletion",
        re.compile(r"delete pod/\S+ --timeout=5m --force"),
        "The pod is already deleted, and none of its containers runs",
    ),
    Shape(
        "stop",
        re.compile(r"scale \S+ --replicas=0|patch (job|jobset)/\S+ --type=merge -p \{\"spec\":\{\"suspend\":true\}\}"),
        "It is printed only to stop a workload that is idle, or that lacks pods while nothing else can end or a budget holds "
        "room for it",
        stops_pods=True,
    ),
    Shape(
        "shrink",
        re.compile(r"scale statefulset/\S+ --replicas=[1-9]\d*"),
        "It is printed only for a StatefulSet for which a budget holds room, and keeps as many replicas as have started",
        stops_pods=True,
    ),
    Shape(
        "stop old pod first",
        re.compile(r"patch \S+ -p \{\"spec\":\{\"(strategy|updateStrategy)\":.*"),
        "It is printed only for a stalled rollout, if each old pod holds what its successor needs and no other pod waits",
        stops_pods=True,
    ),
    Shape(
        "replace node",
        re.compile(r"delete nodeclaims[ /].*"),
        "Karpenter drains the node. It is printed only to replace one that never started, or has drifted",
        stops_pods=True,
    ),
    Shape(
        "schedule on nodes", re.compile(r"(cordon|uncordon|label node) .*|taint nodes .*-"), "It changes only where new pods go"
    ),
    Shape("start webhook", re.compile(r"scale deployment/\S+ --replicas=2"), "It is printed only for a webhook without replicas"),
    Shape("protect claim", re.compile(r"patch resourceclaim \S+ -p .*finalizers.*"), "It only restores a finalizer"),
    Shape(
        "delete leftovers",
        re.compile(r"delete (devicetaintrules|resourceslices|resourceclaims|poddisruptionbudget/|job/|--ignore-not-found).*"),
        "It names only objects of vgpu-manager, and claims that no running container uses",
    ),
    Shape("change installation", re.compile(r"helm upgrade .*"), "Containers keep running through an update of the driver"),
)

_CLUSTER_FLAG = re.compile(r"--(kube[\w-]*|context|cluster|user|server|as|as-group|request-timeout|namespace)=.*", re.DOTALL)


def find_shape(command: str) -> Shape | None:
    """Returns the shape of a command, or None if it has none. If `&&` joins several, each needs one, and the first counts."""
    shapes = [_find_single(single) for single in command.split(" && ")]
    return shapes[0] if all(shapes) else None


def _find_single(command: str) -> Shape | None:
    words = (word for word in shlex.split(command) if word != "kubectl" and not _CLUSTER_FLAG.fullmatch(word))
    text = re.sub(r" -n \S+", "", " ".join(words))
    return next((shape for shape in SHAPES if shape.pattern.fullmatch(text)), None)
