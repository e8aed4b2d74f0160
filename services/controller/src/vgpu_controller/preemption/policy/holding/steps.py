"""The steps that the planner decides on, and that the service applies."""

from dataclasses import dataclass

from vgpu_controller.preemption.policy.objects import Pod
from vgpu_kube.scheduling.holds import HoldRule


@dataclass(frozen=True, slots=True)
class HoldDevices:
    """Creates a DeviceTaintRule for each of the node's devices. The name "" stands for all of them."""

    pod: Pod
    node: str
    devices: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ReleaseDevices:
    """Deletes DeviceTaintRules of the node."""

    node: str
    rules: tuple[HoldRule, ...]


@dataclass(frozen=True, slots=True)
class Hold:
    """Gives the pod a toleration for the node's taint. It taints the node if there is none, or if the step `replaces` it.

    A pod that also lacks CPU or memory first gets a toleration that `is_deferred`, and the real one when its GPUs are free. That
    makes the scheduler retry it, and preempt for the rest. The release of a claim only wakes pods that lack nothing else.
    """

    pod: Pod
    node: str
    is_deferred: bool = False
    replaces: bool = False


@dataclass(frozen=True, slots=True)
class Release:
    """Removes the node's taint."""

    node: str


@dataclass(frozen=True, slots=True)
class Preempt:
    """Deletes the victims, whose GPUs are held for the pod."""

    pod: Pod
    node: str
    victims: tuple[Pod, ...]


@dataclass(frozen=True, slots=True)
class Explain:
    """Tells the pod's owner why it preempts no other pod."""

    pod: Pod
    reason: str


Step = HoldDevices | ReleaseDevices | Hold | Release | Preempt | Explain
