"""The scheduler of 1.37 counts a share twice while it binds that pod, and dra-plugin makes it retry the pods that it rejects.

A binding condition makes that moment last until the test ends it. The control plane and dra-plugin are real, and dra-plugin has
its shipped permissions. kubelet is simulated, because a real one would need a driver for the binding condition's device.
"""

import asyncio
import shutil
import tempfile
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import yaml

from vgpu_simulator import polling
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.kubelet.values import Claim
from vgpu_testkit.cluster.packing import DRA, TIMEOUT_S, Site, new_site
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.dra.bench import DraBench, make_bench, make_kubelet
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, share

_CLASS, _SLICE, _TEMPLATE, _POD = yaml.safe_load_all(Path(__file__).with_name("counted-twice.yaml").read_text())
_ON_GPU_0 = f"{ATTRIBUTES}.minor == 0"


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture
def site(cluster: Cluster) -> Iterator[Site]:
    """Has a Node object, and the objects of the reproduction except its pod."""
    with new_site(cluster) as found:
        node = {"metadata": {"name": cluster.node_name, "labels": {"site": found.name}}}
        found.create("/api/v1/nodes", node | {"status": {"capacity": {"pods": "50", "cpu": "64"}}})
        found.create(f"{DRA}/deviceclasses", _CLASS)
        found.create(f"{DRA}/resourceslices", _SLICE)
        found.create(f"{DRA}/namespaces/{found.name}/resourceclaimtemplates", _TEMPLATE)
        yield found


@pytest.fixture
async def node(site: Site, native: Path) -> AsyncIterator[DraBench]:
    cluster, root = site.cluster, Path(tempfile.mkdtemp(prefix="vd"))
    account.install(cluster)
    kubeconfig = account.kubeconfig(cluster, root, account.token_of_pod(cluster))
    options = {"VGPU_CLAIMS_FROM": "api", "VGPU_NODE_NAME": cluster.node_name, "KUBECONFIG": str(kubeconfig)}
    bench = make_bench(root, native=native, options=options)
    try:
        async with make_kubelet(bench.node) as bench.kubelet:
            await bench.start()
            yield bench
    finally:
        bench.dra.kill()
        shutil.rmtree(root)
        cluster.api.delete(f"{DRA}/resourceslices?fieldSelector=spec.nodeName%3D{cluster.node_name}")
        cluster.api.delete(f"/api/v1/namespaces/{account.NAMESPACE}/pods", grace_s=0)


def test_reproduction_shows_the_defect(site: Site) -> None:
    """When this fails on every supported release, remove `vgpu_dra.slices.wakeup`."""
    _create(site, "a", *_POD["spec"]["resourceClaims"])
    _wait_allocated(site, "a")
    _create(site, "b", *_POD["spec"]["resourceClaims"])
    _wait_rejected(site, "b")

    _finish_binding(site, "a")
    site.place(site.pod(containers=[{"name": "main", "image": "none"}], resourceClaims=[]))  # it would be queued behind "b"

    assert [claim["status"] for claim in _claims(site, "b")] == [{}]
    site.api.patch(f"{DRA}/resourceslices/counted-twice", {"metadata": {"annotations": {"example.com/retry": "1"}}})
    _wait_allocated(site, "b")


async def test_shares_that_fit_are_bound_once_kubelet_prepares_their_neighbor(site: Site, node: DraBench) -> None:
    """Of 79 GiB, the neighbor leaves 49, or 19 if it counts twice. The companion pod of a resize has a named claim."""
    site.add_template("large", share(30, 10, _ON_GPU_0))
    site.add_template("small", share(20, 10, _ON_GPU_0))
    site.api.create(site.claims, {"metadata": {"name": "named"}, "spec": claim_for(share(20, 10, _ON_GPU_0))["spec"]})
    _create(site, "neighbor", {"name": "gpu", "resourceClaimTemplateName": "large"}, *_POD["spec"]["resourceClaims"])
    await asyncio.to_thread(_wait_allocated, site, "neighbor")
    _create(site, "generated", {"name": "gpu", "resourceClaimTemplateName": "small"})
    _create(site, "named", {"name": "gpu", "resourceClaimName": "named"})
    for name in ("generated", "named"):
        await asyncio.to_thread(_wait_rejected, site, name)

    await asyncio.to_thread(_finish_binding, site, "neighbor")

    async def are_all_bound() -> bool:
        bound = site.api.get(f"{site.pods}?fieldSelector=spec.nodeName!=")["items"]
        for pod in bound:
            await _prepare(node, _claims(site, pod["metadata"]["name"])[0])
        return len(bound) == 3

    await polling.until(are_all_bound, timeout_s=TIMEOUT_S)  # without a write, the scheduler would retry after 300 s


def _create(site: Site, name: str, *entries: Object) -> None:
    containers = [{"name": "main", "image": "none", "resources": {"claims": [{"name": entry["name"]} for entry in entries]}}]
    site.api.create(site.pods, site.pod(containers=containers, resourceClaims=list(entries)) | {"metadata": {"name": name}})


def _claims(site: Site, name: str) -> list[Object]:
    """Returns the pod's claims that exist, in its order."""
    pod = site.api.get(f"{site.pods}/{name}")
    generated = {status["name"]: status["resourceClaimName"] for status in pod["status"].get("resourceClaimStatuses", ())}
    names = (entry.get("resourceClaimName") or generated.get(entry["name"]) for entry in pod["spec"]["resourceClaims"])
    return [site.api.get(f"{site.claims}/{claim_name}") for claim_name in names if claim_name]


def _wait_allocated(site: Site, name: str) -> None:
    def is_allocated() -> bool:
        return {"allocation" in claim["status"] for claim in _claims(site, name)} == {True}

    polling.wait_until(is_allocated, f"the claims of pod {name} are allocated", timeout_s=TIMEOUT_S)


def _wait_rejected(site: Site, name: str) -> None:
    site.api.wait_for(f"{site.pods}/{name}", lambda pod: "cannot allocate all claims" in str(pod["status"]), timeout_s=TIMEOUT_S)


def _finish_binding(site: Site, name: str) -> None:
    """Meets the binding condition of the pod's last claim, and returns when the pod is bound."""
    claim = _claims(site, name)[-1]
    (result,) = claim["status"]["allocation"]["devices"]["results"]
    ready = {"type": "Ready", "status": "True", "reason": "Ready", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"}
    device = {key: result[key] for key in ("driver", "pool", "device", "shareID")} | {"conditions": [ready]}
    site.api.patch(f"{site.claims}/{claim['metadata']['name']}/status", {"status": {"devices": [device]}})
    site.api.wait_for(f"{site.pods}/{name}", lambda pod: "nodeName" in pod["spec"], timeout_s=TIMEOUT_S)


async def _prepare(node: DraBench, claim: Object) -> None:
    (answer,) = (await node.answers(Claim(**{key: claim["metadata"][key] for key in ("namespace", "name", "uid")}))).values()
    assert not answer.error
