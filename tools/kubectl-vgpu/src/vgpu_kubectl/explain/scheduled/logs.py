"""Collects the causes in the logs of a pod's containers, and in the Events about their GPU memory."""

from vgpu_kube.documents import Document
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.explain.scheduled.first_call import explain_old_driver, explain_signals
from vgpu_kubectl.explain.scheduled.memory.foreign_state import explain_foreign_state
from vgpu_kubectl.explain.scheduled.memory.out_of_memory import containers_with_claims, explain_out_of_memory
from vgpu_kubectl.transport.api import Api


def explain_logs(api: Api, pod: Document) -> list[Reason]:
    """Returns the reasons of the first rule that finds any. Each reads further logs."""
    return (
        list(explain_out_of_memory(api, pod))
        or about(Cause.OWN_ERROR, explain_old_driver(api, pod))
        or about(Cause.OWN_ERROR, explain_signals(api, pod))
        or [reason for container in containers_with_claims(api, pod) for reason in explain_foreign_state(container)]
    )
