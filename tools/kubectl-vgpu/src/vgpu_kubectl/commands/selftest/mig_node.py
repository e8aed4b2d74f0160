"""Reads dra-plugin's metrics for the checks of a node with MIG devices."""

from dataclasses import replace

from vgpu_kubectl.commands.selftest.policy.check import Check
from vgpu_kubectl.commands.selftest.policy.verdicts.mig_node import unchecked, validate_node
from vgpu_kubectl.installation.metrics import metrics_paths
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model import services
from vgpu_kubectl.model.installed.workloads import OPEN_PORTS
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden

_TIMEOUT_S = 5


def read_mig_checks(api: Api, node: str) -> list[Check]:
    """Returns the checks `xids` and `setup-poll`. They are skipped if the metrics cannot be read."""
    try:
        path = metrics_paths(services.pods_on(api, node)).get(node)
        if path is None:
            return unchecked(markup("dra-plugin is not ready; run `kubectl vgpu doctor`"))
        return validate_node(api.read(path, timeout_s=_TIMEOUT_S))
    except Forbidden:
        return unchecked("you lack permission to get pods/proxy in the namespace of vgpu-manager")
    except ApiFailed as failure:
        return [replace(check, remedy=OPEN_PORTS) for check in unchecked(markup(t"cannot read dra-plugin's metrics: {failure}"))]
