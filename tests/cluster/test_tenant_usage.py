"""A user with only the role `view` sees the usage of their namespace's pods, which dra-plugin writes to the claims' status."""

import copy
import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, pod, request

pytestmark = pytest.mark.usefixtures("frees_gpu_memory")

_CLAIMS = f"{account.RESOURCES}/namespaces/default/resourceclaims"
_DRIVER = "manager.nvidia.com"


@pytest.fixture
def viewer(namespace: Namespace, tmp_path: Path) -> Iterator[Path]:
    """The kubeconfig of a user with the role `view` in the namespace `default`."""
    cluster = namespace.vgpu.cluster
    kubectl(cluster, "create", "rolebinding", "viewer", "--clusterrole=view", "--user=viewer")
    document = json.loads(cluster.admin_kubeconfig.read_text())
    document["users"][0]["user"]["as"] = "viewer"
    (tmp_path / "viewer").write_text(json.dumps(document))
    yield tmp_path / "viewer"
    kubectl(cluster, "delete", "rolebinding", "viewer")


def test_viewer_sees_limits_usage_and_peaks_of_a_share_and_a_whole_gpu(namespace: Namespace, viewer: Path) -> None:
    cluster = namespace.vgpu.cluster
    share = claim_spec(request("gpu", memory="8Gi", cores="30"))
    # With spaces and unsorted keys, these parameters make the API server reject every JSON write to the claim's status.
    share["devices"]["config"] = [{"opaque": {"driver": "other.example.com", "parameters": {"kind": "Any", "apiVersion": "v1"}}}]
    whole = claim_spec({"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}})
    small, large = (namespace.run(pod(namespace.template(spec), Box(script=SLEEP))) for spec in (share, whole))
    _allocate(namespace, small, used_mib=3072)
    _allocate(namespace, large, used_mib=20480)

    def shows(*rows: str) -> bool:
        top = kubectl_vgpu(cluster, "top", config=viewer)
        return all(row in top for row in rows)

    wait_until(lambda: shows(" 3.0 3.0 8.0 GiB ", f"default/{large} 20.0 20.0 all "), "top shows both pods' usage")

    described = kubectl_vgpu(cluster, "describe", small, config=viewer)
    assert "enforced 8.0 GiB 30 %" in described
    assert "the GPU driver, via the claim's status" in described
    assert "peak 3.0 GiB" in described
    assert "permission" not in described + kubectl_vgpu(cluster, "top", config=viewer)


def _allocate(namespace: Namespace, name: str, *, used_mib: int) -> None:
    (pid,) = namespace.processes(name)
    (allocated,) = namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
    number, processes = int(allocated["device"].rpartition("-")[2]), [{"pid": pid, "used_mib": used_mib, "sm_percent": 20}]
    namespace.vgpu.stack.node.update_nvml(lambda state: state["gpus"][number].update(processes=processes))


def test_policy_limits_dra_plugin_to_its_own_entries_on_its_own_node(namespace: Namespace) -> None:
    """The account gets every permission on claims first, as it has in effect before Kubernetes 1.36."""
    cluster = namespace.vgpu.cluster
    rule = {"apiGroups": ["resource.k8s.io"], "resources": ["*"], "verbs": ["*"]}
    roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles"
    cluster.api.create(roles, {"metadata": {"name": "all-of-dra"}, "rules": [rule]})
    kubectl(cluster, "create", "clusterrolebinding", "all-of-dra", "--clusterrole=all-of-dra", f"--user={account.USER}")
    here, elsewhere = _allocated(cluster, "here", cluster.node_name), _allocated(cluster, "elsewhere", "other-node")
    ours = {"driver": _DRIVER, "pool": cluster.node_name, "device": "gpu-99", "data": {"version": 1}}
    pod_reference = {"resource": "pods", "name": "any", "uid": "any"}
    try:
        wait_until(lambda: "own node" in _denial(cluster, elsewhere, lambda status: status["devices"].clear()), "RBAC is known")

        assert _denial(cluster, here, lambda status: status["devices"].append(ours)) == ""
        assert "only the entries of the driver" in _denial(cluster, here, lambda status: status["devices"].clear())
        assert "only the entries of the driver" in _denial(
            cluster, here, lambda status: status["devices"][0].update(data={"a": 2})
        )
        assert "reservations" in _denial(cluster, here, lambda status: status.update(reservedFor=[pod_reference]))
        assert "the allocation" in _denial(cluster, here, lambda status: status.pop("allocation"))
    finally:
        kubectl(cluster, "delete", "clusterrole,clusterrolebinding", "all-of-dra")


def _allocated(cluster: Cluster, name: str, node: str) -> Object:
    """A claim with a GPU of this node, and a device of another driver that has written its status."""
    spec = claim_spec({"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}})
    claim = cluster.api.create(_CLAIMS, {"metadata": {"name": name}, "spec": spec})
    gpu, other = {"driver": _DRIVER, "pool": node, "device": "gpu-99"}, {"driver": "nic.example.com", "pool": node, "device": "a"}
    claim["status"] = {
        "allocation": {"devices": {"results": [{"request": "gpu", **gpu}, {"request": "gpu", **other}]}},
        "devices": [{**other, "data": {"a": 1}}],
    }
    cluster.api.call("PUT", f"{_CLAIMS}/{name}/status", claim)
    # A patch stores the data in the encoding that kubectl sends too.
    return cluster.api.patch(f"{_CLAIMS}/{name}/status", {"status": {"conditions": None}})


def _denial(cluster: Cluster, claim: Object, change: Callable[[Object], object]) -> str:
    """Why dra-plugin's account, on the cluster's node, may not change the status in this way. Empty if it may."""
    changed = copy.deepcopy(claim)
    change(changed["status"])
    file = cluster.root / "claim.json"
    file.write_text(json.dumps(changed))
    user = f"--as={account.USER}", f"--as-user-extra=authentication.kubernetes.io/node-name={cluster.node_name}"
    try:
        kubectl(cluster, "replace", "--subresource=status", "--dry-run=server", "-f", str(file), *user)
    except KubectlFailed as failure:
        return str(failure)
    return ""
