"""A real kubelet's podresources answer agrees with the grants, and has the form that the stand-in kubelet gives it."""

import asyncio
import time
from collections import Counter

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.partitions.policy.kubelet_listing import KubeletListing
from vgpu_kube.kubelet.device_lists import ListedDevice
from vgpu_kube.kubelet.pod_resources import SOCKET
from vgpu_simulator.cluster.api import Object
from vgpu_state.claims import PodRef
from vgpu_state.ids import ContainerName, PodUid
from vgpu_testkit.cluster.vgpu.pods import SCRIPT, STAY, Box, Namespace, claim_spec, pod, request

_COUNTER = "vgpu_dra_kubelet_confirmations_total"


def test_kubelet_confirms_every_container_that_it_lists(namespace: Namespace) -> None:
    before = _outcomes(namespace)
    used = namespace.template(claim_spec(request("gpu", memory="8Gi", cores="30"), request("side", memory="1Gi", cores="10")))
    document = pod(used, Box(uses=("gpu",), script=STAY), Box(name="plain", uses=("gpu",)))
    del document["spec"]["containers"][1]["resources"]
    document["spec"]["containers"][1]["command"] = ["/bin/sh", "-c", "exec sleep 100000"]
    warm = Box(name="warm", uses=("gpu",), script=SCRIPT + "true").document()
    side = Box(name="side", uses=("side",)).document() | {"restartPolicy": "Always"}
    document["spec"]["initContainers"] = [warm, side]

    name = namespace.run(document)

    assert _outcomes(namespace) - before == {"confirmed": 2, "unlisted": 1}
    claim = namespace.claim_of(name)
    whole = frozenset(_listed(claim, result) for result in claim["status"]["allocation"]["devices"]["results"])
    assert len(whole) == 2
    assert [_listing(namespace, name, container) for container in ("side", "main", "plain", "warm")] == [
        KubeletListing(containers={"side": whole}),
        KubeletListing(containers={"main": whole}),
        KubeletListing(containers={"plain": frozenset()}),
        KubeletListing(containers={}),
    ]


def test_kubelet_confirms_both_pods_of_a_shared_claim(namespace: Namespace) -> None:
    before = _outcomes(namespace)
    used = namespace.claim(claim_spec(request("one", memory="1Gi", cores="10"), request("two", memory="2Gi", cores="20")))

    namespace.run(pod(used, Box(uses=("one",))))
    namespace.run(pod(used, Box(uses=("two",))))

    assert _outcomes(namespace) - before == {"confirmed": 2}


def _outcomes(namespace: Namespace) -> Counter[str]:
    samples = asyncio.run(namespace.vgpu.stack.dra.metrics())
    rows = ((name.removeprefix(f'{_COUNTER}{{outcome="').removesuffix('"}'), value) for name, value in samples.items())
    return Counter({word: int(value) for word, value in rows if f'{_COUNTER}{{outcome="{word}"}}' in samples})


def _listed(claim: Object, result: Object) -> ListedDevice:
    return ListedDevice(
        claim_namespace="default",
        claim_name=claim["metadata"]["name"],
        driver="manager.nvidia.com",
        pool=result["pool"],
        device=result["device"],
        share_id=result["shareID"],
    )


def _listing(namespace: Namespace, name: str, container: str) -> object:
    async def ask() -> object:
        socket = namespace.vgpu.cluster.kubelet_root / SOCKET
        async with PeerSocket(str(socket), peer="kubelet", clock=time.monotonic) as peer:
            client = PodResourcesClient(peer, clock=time.monotonic, answer_s=5.0)
            return await client.get(PodRef(uid=PodUid(""), namespace="default", name=name), ContainerName(container))

    return asyncio.run(ask())
