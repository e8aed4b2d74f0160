"""`kubectl vgpu doctor` on a real installation that is broken step by step."""

import base64
import json

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import NAMESPACE, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_state import __version__
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.kubectl.live import wait_for_doctor
from vgpu_testkit.messages import Mentions

_CONFIGURATION = "validatingwebhookconfiguration/vgpu-manager"


def test_doctor_passes_until_the_first_outage_and_reports_each(disposable: VgpuCluster, cluster: Cluster) -> None:
    wait_for_doctor(cluster, "the webhook validates claims", is_good=True)
    versions = Mentions(*(f"{service} {__version__} {cluster.node_name}" for service in ("dra-plugin", "monitor", "webhook")))
    wait_until(lambda: kubectl_vgpu(cluster, "version") == versions, "each service reports its version")

    _trust_another_ca(cluster)
    wait_for_doctor(cluster, "no response from the webhook", "not validated", is_good=False)

    _patch(cluster, "service/vgpu-webhook", {"/spec/selector": {"app": "nobody"}})
    wait_for_doctor(cluster, "no ready endpoint", is_good=False)

    kubectl(cluster, "scale", "deployment/vgpu-webhook", "-n", NAMESPACE, "--replicas=0")
    assert kubectl_vgpu(cluster, "doctor", expected=1) == Mentions("scaled to 0", "GPU budget cannot create claims")

    kubectl(cluster, "delete", _CONFIGURATION)
    assert kubectl_vgpu(cluster, "doctor", expected=1) == Mentions("is missing", "GPU budgets are not enforced")

    _patch(cluster, "daemonset/vgpu-manager", {"/spec/template/spec/nodeSelector": {"pool": "none"}})
    wait_for_doctor(cluster, "vgpu-manager matches no node", "claims cannot start", is_good=False)


def _trust_another_ca(cluster: Cluster) -> None:
    """With cert-manager's annotation, the webhook does not repair the caBundle."""
    authority = cluster.api.get(f"/api/v1/namespaces/{NAMESPACE}/configmaps/kube-root-ca.crt")["data"]["ca.crt"]
    entries = json.loads(kubectl(cluster, "get", _CONFIGURATION, "-o", "json"))["webhooks"]
    bundles = {f"/webhooks/{n}/clientConfig/caBundle": base64.b64encode(authority.encode()).decode() for n in range(len(entries))}
    _patch(cluster, _CONFIGURATION, {"/metadata/annotations": {"cert-manager.io/inject-ca-from": "other/ca"}, **bundles})


def _patch(cluster: Cluster, target: str, values: dict[str, object]) -> None:
    patch = [{"op": "add", "path": path, "value": value} for path, value in values.items()]
    kubectl(cluster, "patch", target, "-n", NAMESPACE, "--type=json", f"--patch={json.dumps(patch)}")
