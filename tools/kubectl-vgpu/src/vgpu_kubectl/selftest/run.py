"""The course of one self-test: find the image, start the probe, wait for its results, then for the monitor's reading."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from vgpu_kubectl import services
from vgpu_kubectl.api import Api
from vgpu_kubectl.cluster import Object
from vgpu_kubectl.commands.why import why
from vgpu_kubectl.doctor.node_checks import LABEL
from vgpu_kubectl.errors import ApiFailed, Forbidden, NotFound
from vgpu_kubectl.installation.location import find_installation
from vgpu_kubectl.installation.reading import read_installation
from vgpu_kubectl.installation.workloads import services_of
from vgpu_kubectl.selftest.job import ProbeJob, poll
from vgpu_kubectl.selftest.policy import cuda_checks, manifests, monitor_check, pod_check
from vgpu_kubectl.selftest.policy.check import Check, failed, mib, passed, skipped
from vgpu_state.files.selftest_log import ProbeStep, decode_results

_NODE_PODS = "app.kubernetes.io/name=vgpu-manager,app.kubernetes.io/component=node"
_BLOCKED_S = 15  # longer than the scheduler's backoff: the pod can be unschedulable only because it is older than its claim
_MONITOR_TIMEOUT_S = 5
_WITHOUT_SHARES = "run `kubectl vgpu doctor` to check device-plugin, and a pod that requests nvidia.com/gpu to test CUDA"
_PERMISSIONS = "ask an administrator to run this command, or for the permissions in docs/use/selftest.md#permissions"


class Run:
    """`node` is the node under test, and None until the scheduler has chosen one.

    `timeout_s` applies to the probe, and half of it again to the monitor.
    """

    def __init__(self, api: Api, job: ProbeJob, *, node: str | None, limit_bytes: int, timeout_s: int) -> None:
        self.node = node
        self._api = api
        self._job = job
        self._limit_bytes = limit_bytes
        self._timeout_s = timeout_s

    def checks(self) -> Iterator[Check]:
        """Runs the test. The caller deletes the Job."""
        try:
            yield from self._steps()
        except _NotRunning as failure:
            yield failure.check
        except Forbidden as failure:
            yield failed("pod", str(failure), _PERMISSIONS if " cannot " in str(failure) else pod_check.REJECTED)
        except ApiFailed as failure:
            yield failed("pod", str(failure), "check --context and --namespace, then run `kubectl vgpu doctor`")

    def _steps(self) -> Iterator[Check]:
        lifetime_s = self._timeout_s * 3 // 2 + _MONITOR_TIMEOUT_S
        self._job.create(self._plan_pod(), limit_bytes=self._limit_bytes, lifetime_s=lifetime_s)
        pod, log = self._wait_for_probe()
        yield passed("pod", f"runs on {self.node} with a {mib(self._limit_bytes)} share")
        yield from cuda_checks.judge_log(log, self._limit_bytes)
        if ProbeStep.SECOND_ABOVE in decode_results(log):
            yield self._wait_for_monitor(pod, log)

    def _plan_pod(self) -> Object:
        node = self._read_node() if self.node else None
        return manifests.plan_pod(self._read_installed(), node, claim=self._job.name, limit_bytes=self._limit_bytes)

    def _read_node(self) -> Object:
        try:
            return self._api.get(f"/api/v1/nodes/{self.node}")
        except NotFound as error:
            remedy = f"name a node from `kubectl get nodes -l {LABEL}=true`"
            raise _NotRunning(failed("pod", f"node {self.node} does not exist", remedy)) from error
        except Forbidden:
            return {"metadata": {"name": self.node}}  # the DaemonSet's tolerations usually suffice

    def _read_installed(self) -> Object:
        """The spec of a vgpu-manager pod. Unlike the DaemonSet's template, it names the image that the node has now."""
        pods = self._api.list_all("pods", namespace=find_installation(self._api), labelSelector=_NODE_PODS, **self._on_node())
        best = max(pods, key=lambda pod: (services.is_ready(pod), pod["metadata"]["creationTimestamp"]), default=None)
        if best is None:
            self._reject_device_plugin_node()
            remedy = f"install vgpu-manager, and label the GPU node {LABEL}=true: docs/operate/install.md"
            raise _NotRunning(failed("pod", f"no vgpu-manager pod runs on {self.node or 'any node'}", remedy))
        return dict(best["spec"])

    def _reject_device_plugin_node(self) -> None:
        installation = read_installation(self._api, self.node or "")
        if "device-plugin" not in {name for pod in installation.pods for name in services_of(pod)}:
            return
        if installation.daemon_sets is not None and "dra-plugin" not in installation.services:
            message = "there is no share to test: this installation has only device-plugin, which serves no shares"
            raise _NotRunning(skipped("pod", message, _WITHOUT_SHARES))
        message = f"only device-plugin runs on {self.node or 'the GPU nodes'}, and it serves no shares to test"
        raise _NotRunning(failed("pod", message, "name a node on which dra-plugin runs, or run `kubectl vgpu doctor`"))

    def _wait_for_probe(self, last: ProbeStep = ProbeStep.END) -> tuple[Object, str]:
        """The running pod and its log, which is incomplete after a timeout."""
        pod, log, remedy, unblocked_s = None, "", "", 0.0
        for elapsed_s in poll(self._timeout_s):
            pod = self._job.read_pod()
            if pod is None:
                remedy = pod_check.REJECTED if self._job.read_warnings() else ""
            else:
                self.node = pod["spec"].get("nodeName", self.node)
                remedy, log = pod_check.remedy_if_blocked(pod), self._read_log(pod)
            if not remedy:
                unblocked_s = elapsed_s
            if last in decode_results(log) or elapsed_s - unblocked_s > _BLOCKED_S:
                break
        if pod is None or not pod_check.has_started(pod):
            raise _NotRunning(self._explain(pod, remedy or pod_check.SLOW))
        return pod, log

    def _read_log(self, pod: Object) -> str:
        log = self._job.read_log(pod) if pod_check.has_started(pod) else ""
        if pod_check.has_ended(pod):
            raise _NotRunning(pod_check.judge_ended(pod, log))
        return log

    def _explain(self, pod: Object | None, remedy: str) -> Check:
        if pod is None:
            return failed("pod", "; ".join(["the Job has no pod", *self._job.read_warnings()]), remedy)
        if unavailable := pod_check.judge_shares(self._read_slices()):
            return unavailable
        reasons = why(argparse.Namespace(pod=pod["metadata"]["name"]), self._api).document["reasons"]
        return failed("pod", f"did not start: {'; '.join(reasons)}", remedy)

    def _read_slices(self) -> Iterator[Object]:
        return self._api.list_everywhere("resourceslices", **self._on_node())

    def _on_node(self) -> dict[str, str]:
        return {"fieldSelector": f"spec.nodeName={self.node}"} if self.node else {}

    def _wait_for_monitor(self, pod: Object, log: str) -> Check:
        """Retries until the reading is right, because the monitor polls the GPU at intervals."""
        node, uid = pod["spec"]["nodeName"], pod["metadata"]["uid"]
        least_bytes = monitor_check.least_usage_bytes(decode_results(log), self._read_slices(), self._limit_bytes)
        for _ in poll(self._timeout_s / 2):
            usage = services.read_use(self._api, node, timeout_s=_MONITOR_TIMEOUT_S)
            if not isinstance(usage, str):
                check = monitor_check.judge_usage(usage, uid, least_bytes=least_bytes, limit_bytes=self._limit_bytes)
            elif usage in services.WITHOUT_MONITOR:
                check = skipped("monitor", usage)
            else:
                check = failed("monitor", usage, monitor_check.REMEDY)
            if check.result != "fail":
                break
        return check


class _NotRunning(Exception):
    """Raised when the probe cannot run."""

    def __init__(self, check: Check) -> None:
        super().__init__(check.message)
        self.check = check
