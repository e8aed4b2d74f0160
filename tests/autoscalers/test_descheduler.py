"""The real descheduler, with its chart's default policy, evicts no packed pod only to spread it."""

import os
import re
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml

from vgpu_testkit.cluster.fan_out import pod_with
from vgpu_testkit.cluster.packing import TIMEOUT_S, new_site, node_of


@pytest.fixture(scope="module")
def build():
    (version,) = re.findall(r"sigs\.k8s\.io/descheduler (v\S+)", Path(__file__).with_name("descheduler.mod").read_text())
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-descheduler", version)
    assert (folder / "BUILT").exists(), f"the descheduler {version} is not built: run make autoscalers"
    return folder


@pytest.fixture
def site(cluster):
    """Two nodes with 64 CPUs each."""
    with new_site(cluster) as found:
        found.add_nodes("a", "b")
        for short in "ab":
            # LowNodeUtilization compares percentages, also of the memory.
            found.api.patch(f"/api/v1/nodes/{found.name}-{short}/status", {"status": {"allocatable": {"memory": "64Gi"}}})
        yield found


@pytest.mark.parametrize(
    ("deployments", "replicas", "cpu"), [(1, 2, "1"), (5, 1, "8")], ids=["RemoveDuplicates", "LowNodeUtilization"]
)
def test_packed_pods_stay_in_every_run(site, build, tmp_path, deployments, replicas, cpu):
    for number in range(deployments):
        _deploy(site, f"web-{number}", replicas=replicas, cpu=cpu)
        packed = _wait_bound(site, (number + 1) * replicas)
    assert len(set(packed.values())) == 1

    for _ in range(2):
        log = _deschedule(site, build, tmp_path)

        assert _wait_bound(site, len(packed)) == packed
        assert "denied the request: the pod is packed" in log


def test_pods_that_are_not_packed_are_spread(site, build, tmp_path):
    _taint(site, "b")
    _deploy(site, "web", policy="none")
    before = _wait_bound(site, 2)
    site.api.patch(f"/api/v1/nodes/{site.name}-b", {"spec": {"taints": None}})

    _deschedule(site, build, tmp_path)

    assert (sorted(before.values()), sorted(_wait_bound(site, 2).values())) == (["a", "a"], ["a", "b"])


def test_packed_pods_leave_a_tainted_node(site, build, tmp_path):
    _deploy(site, "web")
    (node,) = set(_wait_bound(site, 2).values())
    _taint(site, node)

    _deschedule(site, build, tmp_path)

    assert set(_wait_bound(site, 2).values()) == {"a", "b"} - {node}


def _deploy(site, name, *, replicas=2, cpu="1", policy="binpack"):
    spec = pod_with(site, {"manager.nvidia.com/memory": "4Gi"})["spec"] | {"restartPolicy": "Always"}
    spec["containers"][0]["resources"]["requests"] = {"cpu": cpu}
    metadata = {"labels": {"app": name}, "annotations": {"manager.nvidia.com/node-policy": policy}}
    deployment = {
        "replicas": replicas,
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": metadata, "spec": spec},
    }
    site.create(f"/apis/apps/v1/namespaces/{site.name}/deployments", {"metadata": {"name": name}, "spec": deployment})


def _wait_bound(site, count):
    """Returns the node of each replica, once there are so many."""

    def are_bound(pods):
        return [bool(pod["spec"].get("nodeName")) for pod in pods["items"]] == [True] * count

    pods = site.api.wait_for(f"{site.pods}?labelSelector=app", are_bound, timeout_s=TIMEOUT_S)["items"]
    return {pod["metadata"]["name"]: node_of(pod) for pod in pods}


def _taint(site, short):
    site.api.patch(f"/api/v1/nodes/{site.name}-{short}", {"spec": {"taints": [{"key": "repair", "effect": "NoSchedule"}]}})


def _deschedule(site, build, folder):
    """Returns the log of one run. It listens on all addresses, so it runs in the cluster's network namespace."""
    ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")}
    for node in (f"/api/v1/nodes/{site.name}-{short}" for short in "ab"):
        site.api.patch(f"{node}/status", {"status": {"conditions": [ready]}})
    values = yaml.safe_load((build / "values.yaml").read_text())
    policy = {"apiVersion": values["deschedulerPolicyAPIVersion"], "kind": "DeschedulerPolicy", **values["deschedulerPolicy"]}
    (folder / "policy.yaml").write_text(yaml.safe_dump(policy))
    options = (f"--kubeconfig={site.cluster.inner_kubeconfig}", f"--policy-config-file={folder}/policy.yaml", "--v=3")
    command = [*site.cluster.command_prefix, str(build / "descheduler"), *options]
    log = subprocess.run(
        command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, timeout=TIMEOUT_S
    )
    assert (log.returncode, "Number of evictions/requests" in log.stdout) == (0, True), log.stdout
    return log.stdout
