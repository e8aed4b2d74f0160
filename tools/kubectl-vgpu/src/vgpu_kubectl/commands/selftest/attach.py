"""The self-test's second Job, on a node with GPU hotplug: start the probe without a GPU, attach one, wait for the results."""

from collections.abc import Iterator
from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.selftest.job import poll
from vgpu_kubectl.commands.selftest.loans import choose_gpus
from vgpu_kubectl.commands.selftest.policy import attach_checks, attach_manifests, pod_check
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed, skipped
from vgpu_kubectl.commands.selftest.run import Run
from vgpu_kubectl.extensions import progress
from vgpu_kubectl.model.documents import has_hotplug_device
from vgpu_kubectl.transport.errors import Rejected
from vgpu_state.files.selftest_log import ProbeStep


class AttachRun(Run):
    """A run that attaches a GPU to a running pod.

    It has no checks if the node does not publish the hotplug device. `timeout_s` applies to each of its three waits.
    """

    def checks(self) -> Iterator[Check]:
        return (replace(check, name="attach") if check.name == "pod" else check for check in super().checks())

    def steps(self) -> Iterator[Check]:
        if not any(map(has_hotplug_device, self.read_slices())):
            if "resourceslices" in self.api.hidden:
                yield skipped("attach", "whether it is enabled is unknown, because you lack permission to list resourceslices")
            return
        self.job.create_without_gpu(
            attach_manifests.plan_waiting(self.plan_pod(self.read_node())[0]), lifetime_s=self.timeout_s * 3
        )
        pod, log = self.wait_for_probe(ProbeStep.BEFORE_ATTACH)
        yield (closed := attach_checks.validate_closed(log))
        if closed.result == "fail":
            return
        yield (attached := self._attach(pod))
        if attached.result == "pass":
            yield from attach_checks.validate_attached(self.wait_for_probe()[1], self.limit_bytes)

    def _attach(self, pod: Document) -> Check:
        gpus = choose_gpus(self.api, self.node or "", self.limit_bytes)
        if gpus.obstacle and not gpus.uuids:
            return skipped("attach", gpus.obstacle.message, gpus.obstacle.remedy)
        name, waiting = self.job.attach(pod, self.limit_bytes, gpus.uuids), ""
        for elapsed_s in poll(self.timeout_s):
            companion = self.api.get_mine("pods", name)
            if progress.is_prepared(companion):
                return passed("attach", f"attached a {mib(self.limit_bytes)} share to a running pod without a GPU")
            events = list(self.api.list_mine("events", fieldSelector=f"involvedObject.name={name}"))
            try:
                waiting = progress.describe_wait(companion, events, elapsed_s=elapsed_s, no_room="")
            except Rejected as rejection:
                return failed("attach", str(rejection), pod_check.remedy_if_blocked(companion) or pod_check.DOCTOR)
        return failed("attach", f"timed out {waiting}", pod_check.SLOW)
