"""Plans the next step for a workload whose manifest is edited, but whose old pods still run."""

from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kubectl.advice import changes
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.peaks import Peak, measured_peak
from vgpu_kubectl.commands.recommend.plan import Action, Effect, Workload
from vgpu_kubectl.explain.unscheduled.limits import view_of
from vgpu_kubectl.explain.unscheduled.tenant import rollouts, scheduler_message
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation


def plan_rollout(workload: Workload, pod: Document, facts: Facts) -> Action:
    """Returns what replaces this old pod, in words. `why` reads the whole cluster, so only it can print a command."""
    controller, namespace = workload.controller, workload.namespace
    change = f"{controller} is edited already, but old pods still run"
    if waiting := facts.waiting_replicas(pod):
        why = markup(t"see `kubectl vgpu why {waiting[0]['metadata']['name']} -n {namespace}`")
        steps = Explanation(_explain_stall(workload, waiting[0], facts), why)
    elif controller and controller.kind == "CronJob":
        steps = Explanation("its next Job gets the edit")
    elif controller and changes.keeps_pod(pod, controller):
        deletion = changes.plan_edit(pod, controller, "")
        change += f", so delete pod {pod['metadata']['name']}, which is not replaced otherwise"
        return Action(effect=Effect.ROLLOUT, change=change, command="", risks=facts.complete(pod, deletion).risks)
    else:
        steps = Explanation(markup(t"if that lasts, see `kubectl vgpu why {controller} -n {namespace}`"))
    return Action(effect=Effect.ROLLOUT, change=change, command="", details=steps.clauses)


def _explain_stall(workload: Workload, new: Document, facts: Facts) -> Explanation:
    """Explains the stall and its remedy, if the scheduler has found no GPU for the new pod."""

    def read_peaks(_pods: object, container: str) -> list[Peak]:
        replicas = (held for held in workload.allocations if held.target.container == container)
        return [measured_peak(held.use, is_oversubscribed=held.is_oversubscribed) for held in replicas]

    if not scheduler_message.lacks_gpus(new):
        return Explanation()
    pods = [*{held.target.name: held.target.pod for held in workload.allocations}.values(), *facts.waiting_replicas(new)]
    view = replace(view_of(facts, workload.namespace), controller=workload.controller, pods=lambda: pods, read_peaks=read_peaks)
    return rollouts.explain_by_requests(new, view.claims_of(new), view, lacks="room")
