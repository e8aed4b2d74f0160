"""Explains the state of a pod's containers from the pod alone, so for any role: their GPUs' health and their last exits. Pure."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation, Part, from_message
from vgpu_kubectl.model.messages.foreign import parse_message
from vgpu_state import driver
from vgpu_state.objects import driver_faults

# Source: containerd's CRI plugin and dockershim. The container's program has not run.
START_FAILURES = ("StartError", "ContainerCannotRun")

_HEALTH_PAGE = markup("docs/operate/gpu-health.md")
_NORMAL_WAITS = ("ContainerCreating", "PodInitializing")
_SIGNAL_EXITS = (137, 143)  # SIGKILL and SIGTERM


class Symptom(NamedTuple):
    """A fault. `reported` is the text from outside in its `explanation`, which alone may be searched for known messages.

    `probed` names the container if it only guesses that its probe has failed. It has a `lead` if it only quotes `reported`.
    """

    explanation: Part
    reported: str = ""
    probed: str = ""
    lead: str = ""


def quoting(lead: str, reported: str) -> Symptom:
    """Returns the symptom that consists of these words and a message from outside."""
    return Symptom(parse_message(reported).after(lead), reported, lead=lead)


def find_symptoms(pod: Document, hint: Callable[[str, int], Part]) -> list[Symptom]:
    """Returns a symptom for each unhealthy GPU, and for each container that waits or has failed, the causes first.

    `hint` takes a container's name and exit code, and returns the clause after an exit that nothing in the pod explains.
    """
    health, symptoms = find_gpu_faults(pod), []
    for status in fields.container_statuses(pod):
        name, waiting, end = status["name"], fields.mapping(status, "state", "waiting"), last_failure(status)
        if waiting.get("reason") and waiting["reason"] not in _NORMAL_WAITS:
            reported = ": ".join(filter(None, (waiting["reason"], waiting.get("message"))))
            symptoms.append(quoting(f"container {name} is waiting: ", reported))
        if end.get("reason") in START_FAILURES and end.get("message"):
            symptoms.append(describe_failed_start(name, end))
        elif (code := end.get("exitCode")) and not is_oom_kill(end):
            kill = "" if health or fields.has_terminated(pod) else explain_kill(pod, name, end)
            plain = Explanation(f"container {name} exited with code {code}", "" if health else hint(name, code))
            symptoms.append(Symptom(kill, probed=name) if kill else Symptom(plain))
    return [*health, *map(Symptom, explain_oom_kills(pod)), *symptoms]


def explain_oom_kills(pod: Document) -> list[Part]:
    """Returns a sentence with a remedy for each container that was killed for a lack of main memory, and has not recovered."""
    ends = {status["name"]: last_failure(status) for status in fields.container_statuses(pod)}
    return [explain_kill(pod, name, end) for name, end in ends.items() if is_oom_kill(end)]


def explain_kill(pod: Document, container: str, end: Document) -> Part:
    """Returns a sentence with a remedy if the OOM killer caused this `terminated` state, or a probe may have. Otherwise ""."""
    spec = next((candidate for candidate in fields.containers(pod) if candidate["name"] == container), {})
    if is_oom_kill(end):
        return Explanation(f"container {container} ran out of main memory, not GPU memory (OOMKilled)", _more_memory(pod, spec))
    probes = " or ".join(probe for probe in ("startupProbe", "livenessProbe") if probe in spec)
    if not probes or end.get("exitCode") not in _SIGNAL_EXITS:
        return ""
    return Explanation(
        f"container {container} exited with code {end['exitCode']}, as it does when its {probes} fails",
        "if the program is only slow, for example while it loads a model, raise the probe's failureThreshold or timeoutSeconds",
    )


def is_oom_kill(end: Document) -> bool:
    """Returns whether a container's `terminated` state is the work of the kernel's OOM killer."""
    return end.get("reason") == "OOMKilled"


def find_gpu_faults(pod: Document) -> list[Symptom]:
    """Returns a sentence with a remedy for each fault that kubelet reports for the containers' GPUs.

    kubelet reports none for init containers and claims of extended resources, nor without the feature gate ResourceHealthStatus.
    """
    containers: defaultdict[tuple[str, str], dict[str, None]] = defaultdict(dict)
    for status in fields.container_statuses(pod):
        for fault in _gpu_faults(status):
            containers[fault][status["name"]] = None
    return [
        Symptom(_explain_fault(pod, health, message).after(f"the GPU of container {', '.join(names)} is "), message)
        for (health, message), names in containers.items()
    ]


def last_failure(status: Document) -> Document:
    """Returns the `terminated` state of a container that has exited with an error and not recovered. Otherwise it is empty."""
    earlier = {} if status.get("ready") else fields.mapping(status, "lastState", "terminated")
    end = fields.mapping(status, "state", "terminated") or earlier
    return end if end.get("exitCode") else {}


def describe_failed_start(container: str, end: Document) -> Symptom:
    return quoting(f"container {container} did not start: ", " ".join(end["message"].split()))


def advise_on_broken_gpu(pod: Document) -> Part:
    """Returns how the pod gets another GPU. Its containers restart on the same one, and a claim keeps it while it has a pod."""
    if fields.has_terminated(pod):
        return markup(t"a new pod gets another GPU: {_HEALTH_PAGE}")
    named = [entry["resourceClaimName"] for entry in pod["spec"].get("resourceClaims") or () if entry.get("resourceClaimName")]
    others = f" and all others that use the ResourceClaim {', '.join(named)}" if named else ""
    successor = "its replacement starts" if fields.controller(pod) else "then create it again, and it starts"
    return Explanation(
        f"if its program fails or hangs, delete the pod{others}, which stops all its containers",
        markup(t"{successor} when a healthy GPU has room: {_HEALTH_PAGE}"),
    )


def advise_on_driver(pod: Document, fault: driver_faults.DriverFault) -> Explanation:
    """Returns the fault with its remedy, for the pod's author."""
    keep = "" if fields.has_terminated(pod) else "keep the pod while it works, because other nodes may have the same fault"
    return Explanation(from_message(fault.description), keep, from_message(fault.remedy).after("for an administrator: "))


def _gpu_faults(status: Document) -> Iterator[tuple[str, str]]:
    """Yields the health and the message of the container's faulty GPUs, from claims of this driver or from a device plugin."""
    for resource in fields.sequence(status, "allocatedResourcesStatus"):
        for device in fields.sequence(resource, "resources"):
            health, message = device.get("health", ""), " ".join((device.get("message") or "").split())
            is_gpu = driver.NAME in device.get("resourceID", "") or resource["name"].startswith("nvidia.com/")
            if is_gpu and (health == "Unhealthy" or (health == "Unknown" and message.startswith("NVML"))):
                yield health, message


def _explain_fault(pod: Document, health: str, message: str) -> Explanation:
    doctor = markup(t"ask an administrator to run `kubectl vgpu doctor {pod['spec'].get('nodeName')}`")
    if fault := driver_faults.find_in_message(message):
        return advise_on_driver(pod, fault).after("unavailable: ")
    if health == "Unknown":
        return Explanation(parse_message(message).after("in an unknown state: "), doctor)
    if not message:  # The fault may be the driver's, and the pod may work.
        return Explanation("unhealthy", doctor)
    return Explanation(parse_message(message).after("unhealthy: "), advise_on_broken_gpu(pod))


def _more_memory(pod: Document, spec: Document) -> Part:
    for owner, holder in (("its", spec), ("the pod's", pod["spec"])):
        if limit := fields.mapping(holder, "resources", "limits").get("memory"):
            return markup(t"raise {owner} limit `memory`, which is {limit}")
    return Explanation(markup("it has no limit `memory`, so its node ran out"), markup("raise its request `memory`"))
