"""The gRPC service by which kubelet registers this driver: its name, its socket, and the versions that it serves."""

from collections.abc import Callable, Collection

import structlog

from vgpu_proto import pluginregistration
from vgpu_state import driver

_log = structlog.get_logger()


class RegistrationService(pluginregistration.RegistrationBase):
    """The service through which kubelet registers this driver. It never blocks: kubelet's timeout for GetInfo is one second."""

    def __init__(self, *, endpoint: str, further_services: Collection[str], clock: Callable[[], float]) -> None:
        self._endpoint = endpoint
        self._further_services = further_services
        self._clock = clock
        self.on_registered: Callable[[], object] = lambda: None
        self.registered_at_s: float | None = None
        self.fault: str = (
            "kubelet has not registered this driver yet; if this persists, set kubeletDir in the site settings or Helm values "
            "to kubelet's --root-dir: docs/operate/distributions.md"
        )

    def take_over(self, endpoint: str) -> None:
        """Records that kubelet has registered the previous dra-plugin, whose endpoint this process now serves."""
        self._endpoint = endpoint
        self.registered_at_s = self._clock()
        self.fault = ""

    async def get_info(self, info_request: pluginregistration.InfoRequest) -> pluginregistration.PluginInfo:
        return pluginregistration.PluginInfo(
            type="DRAPlugin",
            name=driver.NAME,
            endpoint=self._endpoint,
            # The newest version comes first, because kubelet picks the first one that it supports.
            supported_versions=["v1.DRAPlugin", "v1beta1.DRAPlugin", *self._further_services],
        )

    async def notify_registration_status(
        self, registration_status: pluginregistration.RegistrationStatus
    ) -> pluginregistration.RegistrationStatusResponse:
        if registration_status.plugin_registered:
            self.registered_at_s = self._clock()
            self.fault = ""
            _log.info("registered with kubelet", socket=self._endpoint)
            self.on_registered()
        else:
            self.registered_at_s = None
            self.fault = f"kubelet rejected the registration: {registration_status.error}"
            _log.error("kubelet rejected the registration", socket=self._endpoint, reason=registration_status.error)
        return pluginregistration.RegistrationStatusResponse()
