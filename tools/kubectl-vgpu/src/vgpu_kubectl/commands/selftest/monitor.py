"""Polls a node's monitor for the self-test, or the claim's status if the API server cannot reach the monitor."""

from collections.abc import Callable

from vgpu_kubectl.commands.selftest import offers
from vgpu_kubectl.commands.selftest.job import poll
from vgpu_kubectl.commands.selftest.policy import monitor_check
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, skipped
from vgpu_kubectl.commands.selftest.policy.verdicts import remedies
from vgpu_kubectl.model import services
from vgpu_kubectl.model.objects.claim_usage import read_published
from vgpu_kubectl.transport.api import Api
from vgpu_state.usage import DeviceUsage, NodeUsage

REQUEST_TIMEOUT_S = 5
_FIRST_STATUS_S = 20  # dra-plugin writes a new container's usage within about 15 s, unless its node is busy


class MonitorPoller:
    """Waits at most `timeout_s` for each check. It sends no further request to a monitor that was unreachable once."""

    def __init__(self, api: Api, *, timeout_s: float) -> None:
        self._api = api
        self._timeout_s = timeout_s
        self._is_unreachable = False

    def wait_for_usage(self, node: str, name: str, validate: Callable[[NodeUsage], Check]) -> Check | None:
        """Retries until the reading is right, because the monitor polls the GPU at intervals, and NVML can miss the probe.

        Returns None if the monitor's pod is ready, but the API server cannot reach it.
        """
        if self._is_unreachable:
            return None
        for _ in poll(self._timeout_s):
            usage = services.read_use(self._api, node, timeout_s=REQUEST_TIMEOUT_S)
            if isinstance(usage, NodeUsage):
                check = validate(usage)
            elif usage in services.WITHOUT_MONITOR:
                check = skipped(name, usage.describe())
            elif usage.is_network_failure and offers.is_service_ready(self._api, node, "monitor"):
                self._is_unreachable = True
                return None
            else:
                check = failed(name, usage.describe(), monitor_check.REMEDY)
            if check.result != "fail" and check.remedy != remedies.GPU_IS_BUSY:
                break
        return check

    def wait_for_status(self, claim: str, validate: Callable[[DeviceUsage | None], Check]) -> Check:
        """Retries until the claim's status has the usage that `validate` needs, which warns while it is missing."""
        for _ in poll(min(self._timeout_s, _FIRST_STATUS_S)):
            check = validate(self.read_status(claim))
            if check.result != "warn":
                break
        return check

    def read_status(self, claim: str) -> DeviceUsage | None:
        """Returns the usage of the claim's only container, or None if dra-plugin has not written it."""
        return next((usage.reading.part for usage in read_published([self._api.get_mine("resourceclaims", claim)])), None)
