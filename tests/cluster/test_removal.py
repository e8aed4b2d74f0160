"""`kubectl delete -k` removes the product, and leaves on a node only what docs/operate/install.md#uninstall lists."""

import pytest

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import PLAYGROUND, KubectlFailed, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.services import VgpuCluster

_WARNING = "Pods that still have its GPUs keep running with their limits. Until you reinstall it, they stay Terminating"
_KINDS = "daemonsets,clusterroles,clusterrolebindings,deviceclasses,validatingadmissionpolicies,resourceslices,namespaces"


def test_removed_product_leaves_three_folders_on_the_node_and_nothing_in_the_cluster(disposable: VgpuCluster) -> None:
    vgpu, cluster = disposable, disposable.cluster
    node = vgpu.stack.node
    kept = [node.manager_dir, node.run_dir, cluster.kubelet_root / "plugins/manager.nvidia.com"]
    assert _ours(cluster)

    with pytest.raises(KubectlFailed, match=_WARNING):  # kubectl deletes everything before it fails on a warning
        kubectl(cluster, "delete", "-k", str(PLAYGROUND), "--timeout=120s", "--warnings-as-errors")
    wait_until(lambda: not vgpu.devices(), "kubelet has removed the node's ResourceSlices")

    assert _ours(cluster) == []
    assert [folder for folder in kept if not folder.is_dir()] == []
    assert list((node.manager_dir / "claims").glob("[!.]*")) == []
    assert list(kept[2].iterdir()) == []
    assert [path.name for path in (cluster.kubelet_root / "plugins_registry").iterdir()] == []
    assert list(cluster.cdi_dir.glob("*manager.nvidia.com*")) == []


def _ours(cluster: Cluster) -> list[str]:
    names = kubectl(cluster, "get", _KINDS, "-A", "-o", "name").split()
    return [name for name in names if any(ours in name for ours in ("vgpu", "/gpu-admin", "/gpu-manager", "/mig-manager"))]
