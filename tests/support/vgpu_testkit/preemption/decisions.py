"""Asks for the choice of victims in a World directly, without the planner's holds and timers."""

from vgpu_controller.preemption.policy import choice
from vgpu_controller.preemption.policy.demands import demand_of
from vgpu_controller.preemption.policy.sources import sources
from vgpu_controller.preemption.policy.victims import Plan, Situation
from vgpu_kube.scheduling import holds
from vgpu_testkit.preemption.world import uid_of


def question(world, name="new", **situation):
    """Returns the pod's demand and the situation, which has these fields."""
    inventory = world.inventory
    situation = {"protected": (), "reserved": {}, "failures": {}} | situation
    return demand_of(inventory.waiting[uid_of(name)], inventory), Situation(inventory=inventory, now_s=world.now_s, **situation)


def plan(world, name="new", **situation):
    """Returns the plan or the reason against one."""
    return choice.choose(*question(world, name, **situation), may_hold=lambda _node: True)


def decide(world, name="new", **situation):
    """Returns the decision as a text."""
    return describe(plan(world, name, **situation))


def describe(decision):
    """Returns a text such as "a: delete old, await slow", or the reason why there is no plan."""
    if not isinstance(decision, Plan):
        return decision and decision.reason
    parts = {"delete": decision.victims, "await": decision.awaited}
    steps = [f"{verb} {' '.join(sorted(pod.name for pod in pods))}" for verb, pods in parts.items() if pods]
    return f"{decision.node}: {', '.join(steps + ['leave the rest to the scheduler'] * decision.lacks_resources) or 'fits'}"


def add(world, plural, name, *, namespace="", **document):
    """Adds an object of a kind that the controller watches."""
    (source,) = (source for source in sources(world.inventory) if source.paths[0].endswith(f"/{plural}"))
    world.put(source.note, source.keep, {"metadata": {"namespace": namespace, "name": name}, **document})


def add_volume(world, name, *, hosts=(), modes=("ReadWriteOnce",)):
    """Adds a bound PersistentVolumeClaim of the driver `disks`, and returns the volume for a pod's spec."""
    terms = [{"matchExpressions": [{"key": "host", "operator": "In", "values": list(hosts)}]}] if hosts else []
    spec = {"csi": {"driver": "disks"}, "nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}
    add(world, "persistentvolumes", f"pv-{name}", spec=spec)
    add(world, "persistentvolumeclaims", name, namespace="default", spec={"volumeName": f"pv-{name}", "accessModes": modes})
    return {"name": name, "persistentVolumeClaim": {"claimName": name}}


def reject(world, name, reasons):
    """Gives the pod a new message of the scheduler."""
    message = f"0/9 nodes are available: {reasons}. preemption: 0/9 nodes are available: 9 Preemption is not helpful."
    world.change_pod(name, "status", conditions=[{"type": "PodScheduled", "reason": "Unschedulable", "message": message}])


def preempt(world, name):
    """Terminates a pod as the controller does."""
    grace_s = world.pods[name]["spec"].get("terminationGracePeriodSeconds", 30)
    world.change_pod(name, "metadata", deletionGracePeriodSeconds=grace_s)
    world.change_pod(name, "status", conditions=[{"type": "DisruptionTarget", "reason": holds.REASON_PREEMPTED}])
    world.terminate(name)
