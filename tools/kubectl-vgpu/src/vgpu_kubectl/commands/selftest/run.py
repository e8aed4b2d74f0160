"""Runs one self-test: chooses the kind, starts the probe, and waits for its results and then for the monitor's reading."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.selftest import offers
from vgpu_kubectl.commands.selftest.job import ProbeJob, poll
from vgpu_kubectl.commands.selftest.loans import choose_gpus
from vgpu_kubectl.commands.selftest.mig_node import read_mig_checks
from vgpu_kubectl.commands.selftest.monitor import REQUEST_TIMEOUT_S, MonitorPoller
from vgpu_kubectl.commands.selftest.policy import kinds, manifests, monitor_check, pod_check, room
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, passed, skipped
from vgpu_kubectl.commands.selftest.policy.verdicts import claim_status, instance, utilization
from vgpu_kubectl.commands.selftest.policy.verdicts.device import validate_device
from vgpu_kubectl.commands.selftest.policy.verdicts.share import validate_share
from vgpu_kubectl.explain.pod import explain_pod
from vgpu_kubectl.explain.reader import PodReader
from vgpu_kubectl.explain.unscheduled.placement import Placement
from vgpu_kubectl.explain.unscheduled.tenant.scheduler_message import lacks_gpus
from vgpu_kubectl.installation.reading import on_node
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import read_cluster
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.installed.workloads import LABEL
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.output.prose import as_text
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden, NotFound
from vgpu_state.files.selftest_log import ProbeStep, decode_results
from vgpu_state.usage import NodeUsage

_BLOCKED_S = 15  # longer than the scheduler's backoff: the pod can be unschedulable only because it is older than its claim
_PERMISSIONS = markup("ask an administrator to run this command, or for the permissions in docs/use/doctor.md#permissions")


class Run:
    """One run of the self-test with one Job.

    `node` is the node under test, and None until the scheduler has chosen one. If `scope` has no kind, the run sets it.
    `is_full` becomes True if the pod did not start only because other pods hold the GPUs, and `are_nodes_full` if
    they leave it too little of the nodes' other resources. `loan_obstacle` is set if borrowers keep the share off a GPU.

    `timeout_s` applies to the pod's start, again to the probe, and half of it to the monitor.
    """

    def __init__(self, api: Api, *, node: str | None, limit_bytes: int, timeout_s: int, scope: kinds.Scope) -> None:
        self.node = node
        self.scope = scope
        self.api = api
        self.job = ProbeJob(api)
        self.limit_bytes = limit_bytes
        self.timeout_s = timeout_s
        self.is_full = False
        self.are_nodes_full = False
        self.loan_obstacle: Check | None = None
        self._monitor = MonitorPoller(api, timeout_s=timeout_s / 2)
        self._instance_gpu: int | None = None  # the number of the GPU on which the monitor has seen the pod's dynamic instance

    def checks(self) -> Iterator[Check]:
        """Runs the test. The caller deletes the Job."""
        try:
            yield from self.steps()
        except offers.ProbeNotRunning as failure:
            yield failure.check
        except Forbidden as failure:
            yield failed("pod", str(failure), _PERMISSIONS if " cannot " in str(failure) else pod_check.REJECTED)
        except ApiFailed as failure:
            yield failed("pod", str(failure), markup("check --context and --namespace, then run `kubectl vgpu doctor`"))

    def steps(self) -> Iterator[Check]:
        node = self.read_node()
        kind = offers.choose_kind(self.api, node, self.scope.kind)
        is_dynamic = kind == kinds.MIG and kinds.has_placements(self.read_slices())
        self.scope = scope = replace(self.scope, kind=kind, is_dynamic=is_dynamic)
        if scope.is_share:
            self._avoid_loans()
        pod, log = self.start_probe(node)
        yield passed("pod", f"runs on {self.node} with {kinds.describe(scope.kind, self.limit_bytes)}")
        if scope.is_share:
            checks = list(validate_share(log, scope, self.limit_bytes, self._read_allocated()))
        else:
            checks = list(validate_device(log, scope.kind, device=self._read_allocated(), node=self.read_node()))
        yield from checks
        if scope.has_compute and not scope.measures_compute:
            yield skipped("compute", markup("only the kind `share` has a compute limit"))
        if any((check.name, check.result) == ("cuda", "pass") for check in checks):
            yield from self._check_usage(pod, log)
        if scope.is_dynamic:
            yield self._wait_for_instance(pod)
        if scope.kind == kinds.MIG:
            yield from read_mig_checks(self.api, self.node or "")

    def _avoid_loans(self) -> None:
        """Restricts `scope` to the GPUs on which the share takes no borrowed memory.

        Raises:
            ProbeNotRunning: there is none.
        """
        gpus = choose_gpus(self.api, self.node or "", self.limit_bytes)
        self.scope = replace(self.scope, gpu_uuids=gpus.uuids)
        self.loan_obstacle = gpus.obstacle
        if gpus.obstacle and not gpus.uuids:
            self.is_full = True
            raise offers.ProbeNotRunning(gpus.obstacle)

    def start_probe(self, node: Document | None) -> tuple[Document, str]:
        """Creates the Job for `scope`, and returns its running pod and the pod's log."""
        plan = kinds.plan_trials(self.scope, self.timeout_s)
        trials_s = self.timeout_s + kinds.compute_duration_s(plan)
        lifetime_s = self.timeout_s * 3 // 2 + trials_s + REQUEST_TIMEOUT_S
        spec = kinds.adapt_pod(*self.plan_pod(node), self.scope, plan)
        self.job.create(spec, limit_bytes=self.limit_bytes, lifetime_s=lifetime_s, scope=self.scope)
        return self.wait_for_probe(trials_s=trials_s)

    def checks_after_cleanup(self) -> Iterator[Check]:
        """Checks that the dynamic MIG instance was destroyed. There is no check unless the monitor has seen the instance."""
        if self._instance_gpu is None:
            return
        try:
            check = self._monitor.wait_for_usage(self.node or "", "destroyed", self._validate_destroyed)
            yield check or claim_status.unreachable("destroyed")
        except ApiFailed as failure:
            yield failed("destroyed", str(failure), pod_check.DOCTOR)

    def _validate_destroyed(self, usage: NodeUsage) -> Check:
        gpus = read_cluster(self.read_slices(), self.api.list_everywhere("resourceclaims")).gpus
        gpu = next(
            (candidate for candidate in gpus if (candidate.node, candidate.number) == (self.node, self._instance_gpu)), None
        )
        if "resourceclaims" in self.api.hidden:
            return skipped("destroyed", "you lack permission to list all resourceclaims, which account for the other instances")
        if gpu is None:
            return failed("destroyed", f"GPU {self._instance_gpu} is no longer published", pod_check.DOCTOR)
        return instance.validate_destroyed(usage, gpu)

    def _wait_for_instance(self, pod: Document) -> Check:
        validate = partial(instance.validate_created, pod_uid=pod["metadata"]["uid"])
        check = self._monitor.wait_for_usage(self.node or "", "monitor", validate)
        check = check or self._monitor.wait_for_status(self.job.name, claim_status.validate_instance)
        if check.result == "pass" and (device := self._read_allocated()):
            self._instance_gpu = gpu_number(device["name"])
        return check

    def plan_pod(self, node: Document | None) -> tuple[Document, Document]:
        """Returns the spec of a pod that runs the basic steps, and the spec of the installed pod that it is modeled on."""
        installed = offers.read_installed(self.api, self.node or "", self.scope)
        namespace = self._read_namespace()
        spec = manifests.plan_pod(installed, node, claim=self.job.name, limit_bytes=self.limit_bytes, namespace=namespace)
        return spec, installed

    def _read_namespace(self) -> Document | None:
        """Returns the Namespace, or None if it cannot be read.

        Only OpenShift needs it, where every member of a project may read it. If it does not exist, the creation of the Job
        reports that.
        """
        try:
            return self.api.get(f"/api/v1/namespaces/{self.api.namespace}")
        except Forbidden, NotFound:
            return None

    def read_node(self) -> Document | None:
        if not self.node:
            return None
        try:
            return self.api.get(f"/api/v1/nodes/{self.node}")
        except NotFound as error:
            remedy = markup(t"name a node from `kubectl get nodes -l {LABEL}=true`")
            raise offers.ProbeNotRunning(failed("pod", f"node {self.node} does not exist", remedy)) from error
        except Forbidden:
            self.api.hidden.add("nodes")
            return {"metadata": {"name": self.node}}  # the DaemonSet's tolerations usually suffice

    def _read_allocated(self) -> Document | None:
        if self.scope.is_resource:
            return None
        return kinds.find_allocated(self.api.get_mine("resourceclaims", self.job.name), self.read_slices())

    def wait_for_probe(self, last: ProbeStep = ProbeStep.END, *, trials_s: int = 0) -> tuple[Document, str]:
        """Returns the running pod and its log, which is incomplete after a timeout.

        A pod that has started gets `trials_s` more.
        """
        pod, log, remedy, unblocked_s = None, "", "", 0.0
        for elapsed_s in poll(self.timeout_s + trials_s):
            pod = self.job.read_pod()
            if pod is None:
                remedy = pod_check.REJECTED if self.job.read_warnings() else ""
            else:
                self.node = pod["spec"].get("nodeName", self.node)
                remedy, log = pod_check.remedy_if_blocked(pod), self._read_log(pod)
            if not remedy:
                unblocked_s = elapsed_s
            is_late = elapsed_s >= self.timeout_s and not (pod and pod_check.has_started(pod))
            if last in decode_results(log) or is_late or elapsed_s - unblocked_s > _BLOCKED_S:
                break
        if pod is None or not pod_check.has_started(pod):
            raise offers.ProbeNotRunning(self._explain(pod, remedy or pod_check.SLOW))
        return pod, log

    def _read_log(self, pod: Document) -> str:
        log = self.job.read_log(pod) if pod_check.has_started(pod) else ""
        if pod_check.has_terminated(pod):
            raise offers.ProbeNotRunning(pod_check.explain_terminated(pod, log))
        return log

    def _explain(self, pod: Document | None, remedy: str) -> Check:
        if pod is None:
            return failed("pod", "; ".join(["the Job has no pod", *self.job.read_warnings()]), remedy)
        if self.scope.is_share and (unavailable := pod_check.validate_shares(self.read_slices())):
            return unavailable
        if self.loan_obstacle and lacks_gpus(pod):
            self.is_full = True
            return self.loan_obstacle
        reader = PodReader(self.api)
        api, current = reader.api, reader.api.get_mine("pods", pod["metadata"]["name"])
        reasons = explain_pod(reader, current).reasons
        if not pod["spec"].get("nodeName"):
            claims = [] if self.scope.is_resource else [api.get_mine("resourceclaims", self.job.name)]
            placement = Placement(current, claims, reader.snapshot)
            self.is_full, self.are_nodes_full = room.is_full(placement), room.are_nodes_full(placement)
        if self.is_full or self.are_nodes_full:
            remedy = pod_check.FULL if self.is_full else pod_check.FULL_NODES
        return failed("pod", markup(t"did not start: {as_text(Explanation(*reasons))}"), remedy)

    def read_slices(self) -> Iterator[Document]:
        return self.api.list_everywhere("resourceslices", **on_node(self.node or ""))

    def _check_usage(self, pod: Document, log: str) -> Iterator[Check]:
        """Checks the monitor's readings. A share's utilization is checked only if its memory check has passed."""
        if self.scope.is_share:
            if ProbeStep.SECOND_ABOVE not in decode_results(log):
                return
            yield (memory := self._wait_for_monitor(pod, log))
            if memory.result != "pass":
                return
        if self.scope.kind != kinds.MIG:
            yield self.wait_for_utilization(pod, log)

    def wait_for_utilization(self, pod: Document, log: str) -> Check:
        validate = partial(utilization.validate_utilization, pod_uid=pod["metadata"]["uid"])
        if check := utilization.validate_load(log) or self._monitor.wait_for_usage(self.node or "", utilization.NAME, validate):
            return check
        part = None if self.scope.is_resource else self._monitor.read_status(self.job.name)
        return claim_status.validate_utilization(utilization.NAME, part)

    def _wait_for_monitor(self, pod: Document, log: str) -> Check:
        least_bytes = monitor_check.least_usage_bytes(decode_results(log), self.read_slices(), self.limit_bytes)
        limit_bytes, uid = self.limit_bytes, pod["metadata"]["uid"]
        validate = partial(monitor_check.validate_usage, pod_uid=uid, least_bytes=least_bytes, limit_bytes=limit_bytes)
        if check := self._monitor.wait_for_usage(self.node or "", "monitor", validate):
            return check
        return self._monitor.wait_for_status(self.job.name, partial(claim_status.validate_memory, limit_bytes=limit_bytes))
