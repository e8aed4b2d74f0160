"""Reads what `doctor` needs to check preemption: its DeviceTaintRules, and the workloads that meet its node taint."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import chain

from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kubectl.commands.doctor import preemption
from vgpu_kubectl.commands.doctor.finding import Finding
from vgpu_kubectl.commands.doctor.policy.neighbors import descheduler
from vgpu_kubectl.installation.reading import find, read_controllers
from vgpu_kubectl.model.dra_objects import find_taint_rules
from vgpu_kubectl.model.installed.workloads import Installation
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden


def examine_held_gpus(api: Api, installation: Installation | None, only: str, *, uncached: Api) -> Iterator[Finding]:
    """Reports the GPUs that rules hold.

    The rules are read again after the pods, through `uncached`, because a hand-over deletes a rule and then binds its pod.
    """
    if not _read_rules(api, only):
        return
    waiting, has_controller = None, True
    with suppress(Forbidden):
        waiting = preemption.waiting_pods(api.list_all("pods", fieldSelector="spec.nodeName="))
    with suppress(Forbidden):
        has_controller = installation is None or any(map(preemption.preempts, _deployments(api, installation)))
    yield from preemption.check_rules(_read_rules(uncached, only), waiting, now=api.now(), has_controller=has_controller)


def examine_neighbors(api: Api, installation: Installation) -> Iterator[Finding]:
    """Reports what a hold's node taint would harm, if preemption is installed, and a descheduler that misreads GPU nodes."""
    deployments: tuple[Document, ...] = ()
    with suppress(Forbidden):  # the check of second schedulers reports the missing permission
        deployments = _deployments(api, installation)
    if any(map(preemption.preempts, deployments)):
        yield from preemption.check_tolerations([*(installation.daemon_sets or ()), *deployments])
        for config_map in _read_descheduler_policies(api):
            yield from (*descheduler.check_policy(config_map), *descheduler.check_thresholds(config_map))
    elif "dra-plugin" in installation.services:
        with suppress(Forbidden):  # too few clusters have such a policy to tell every tenant
            for config_map in _read_descheduler_policies(api):
                yield from descheduler.check_thresholds(config_map)


def _read_descheduler_policies(api: Api) -> Iterator[Document]:
    for namespace, name in sorted(descheduler.find_config_maps(chain(api.list_all("deployments"), api.list_all("cronjobs")))):
        if config_map := find(api, f"/api/v1/namespaces/{namespace}/configmaps/{name}"):
            yield config_map


def _read_rules(api: Api, only: str) -> list[holds.HoldRule]:
    rules = map(holds.read_rule, find_taint_rules(api) or ())
    return [rule for rule in rules if rule and only in ("", rule.node)]


def _deployments(api: Api, installation: Installation) -> tuple[Document, ...]:
    return read_controllers(api, installation.namespace, "deployments")
