"""Cases of preemption that run unchanged on a node with our driver, and on a control with a device plugin.

The victims are ReplicaSets, and 50 pods of their priority wait for the same GPUs. A case ends the victims' grace period itself.
"""

import time
from contextlib import closing
from dataclasses import dataclass

from vgpu_dra.settings import PublishSettings
from vgpu_kube import fields
from vgpu_kube.scheduling import holds
from vgpu_state.claims import DeviceKind
from vgpu_testkit.kubectl.scheduling import share
from vgpu_testkit.preemption.rig import PLAIN, TIMEOUT_S, Site, wait_for

LONG_S = 600
PENDING = 50


@dataclass(frozen=True)
class Outcome:
    """The number of deleted pods, and the seconds from the start of a case until the last of its pods was bound."""

    victims: int
    duration_s: float


class Stage(Site):
    """A site with one node. `kind` is "plugin" for the control, "dra", or "shares" for a node that publishes only shares."""

    def __init__(self, rig, kind):
        super().__init__(rig)
        self.kind, self.began_s = kind, 0.0

    def gpus(self, count=1):
        """Returns a request for that many GPUs, or for most of each."""
        return share(70, 10, count=count) if self.kind == "shares" else {PLAIN: str(count)}

    def fill(self, gpus, *, free=0, **options):
        """Adds the node, a ReplicaSet on each GPU that is not to be `free`, and the pending pods."""
        if self.kind == "plugin":
            self.add_node("a", gpus=0, **{PLAIN: str(gpus + free)})
        else:
            self.add_node(
                "a", gpus=gpus + free, publishing=PublishSettings(kind=DeviceKind.VGPU) if self.kind == "shares" else None
            )
        for number in range(gpus):
            self.replicate(f"old{number}", self.gpus(), grace_s=LONG_S, **options)
        for number in range(gpus):
            self.wait_bound(f"old{number}")
        self.replicate("pending", self.gpus(free + 1), replicas=PENDING, cpu=0)
        wait_for(lambda: sum("conditions" in pod["status"] for pod in self.pods("pending")) == PENDING, "all are unschedulable")
        self.began_s = time.monotonic()

    def preempt(self, app):
        """Creates a pod, lets its victim exit, and returns when it is bound."""
        self.submit(app, self.gpus())
        self.finish_victims()
        self.wait_bound(app)

    def finish_victims_until_bound(self, app):
        wait_for(lambda: self.finish_victims(0) or self.node_of(app), f"{self.name}/{app} is bound", timeout_s=3 * TIMEOUT_S)


def wait_until_scheduler_has_tried_all(stage):
    """Returns when the claims of removed pods are released, and the scheduler has then tried a new pod for their GPUs."""

    def users():
        claims = stage.api.get(stage.claims)["items"]
        return {user["uid"] for claim in claims for user in fields.reserved_for(claim)}

    wait_for(lambda: users().isdisjoint(stage.rig.removed), "the claims are released")
    stage.submit("later", stage.gpus(), priority=0)
    wait_for(lambda: any("conditions" in pod["status"] for pod in stage.pods("later")), "a later pod has been tried")


def one_victim(stage):
    stage.fill(1)
    stage.preempt("new")


def victims_exit_one_after_the_other(stage, **options):
    stage.fill(2, **options)
    stage.submit("new", stage.gpus(2))
    stage.rig.finish(stage.wait_terminating(2)[0])
    wait_for(lambda: len(stage.terminating()) == 1, "the first victim is gone")
    wait_until_scheduler_has_tried_all(stage)
    stage.finish_victims_until_bound("new")


def victims_tolerate_every_taint(stage):
    victims_exit_one_after_the_other(stage, tolerations=[{"operator": "Exists"}])


def victims_tolerate_the_hold(stage):
    victims_exit_one_after_the_other(stage, tolerations=[{"key": holds.KEY, "operator": "Exists"}])


def higher_pods_take_the_room_three_times(stage):
    stage.fill(4)
    stage.submit("new", stage.gpus())
    for number in range(3):
        stage.wait_terminating()
        stage.submit(f"high{number}", stage.gpus(), priority=1000)
        wait_for(lambda number=number: stage.is_held_for(f"high{number}"), "the higher pod has its place")
        stage.finish_victims()
        stage.wait_bound(f"high{number}")
    stage.finish_victims_until_bound("new")


def pods_start_in_order(stage):
    stage.fill(4)
    for number in range(4):
        stage.preempt(f"new{number}")


def higher_pod_fits_beside_a_hold(stage):
    stage.fill(1, free=1)
    stage.submit("new", stage.gpus(2))
    stage.wait_terminating()
    stage.submit("higher", stage.gpus(), priority=1000)
    stage.wait_bound("higher")


def pod_needs_its_victims_cpu(stage):
    """A pod without a GPU waits for that CPU too, and a system pod must not wait for the hold."""
    stage.fill(1, cpu=10)
    stage.replicate("cpu", None, cpu=10)
    stage.submit("new", stage.gpus(), cpu=10)
    stage.wait_terminating()
    stage.submit("system", None, priorityClassName="system-cluster-critical")
    stage.wait_bound("system")
    stage.finish_victims()
    stage.wait_bound("new")


def pod_needs_the_cpu_of_another_pod(stage):
    stage.fill(1)
    stage.run("cpu", None, cpu=14)
    stage.submit("new", stage.gpus(), cpu=8)
    stage.finish_victims_until_bound("new")


CASES = (
    one_victim,
    victims_exit_one_after_the_other,
    victims_tolerate_every_taint,
    victims_tolerate_the_hold,
    higher_pods_take_the_room_three_times,
    pods_start_in_order,
    higher_pod_fits_beside_a_hold,
    pod_needs_its_victims_cpu,
    pod_needs_the_cpu_of_another_pod,
)


def run_case(rig, case, kind) -> Outcome:
    """Runs a case on a node of its own, and returns once the removal of its pods has left no hold."""
    with closing(Stage(rig, kind)) as stage:
        case(stage)
        outcome = Outcome(victims=len(stage.victims()), duration_s=time.monotonic() - stage.began_s)
        stage.delete_waiting_pods()
        stage.wait_released()
        return outcome
