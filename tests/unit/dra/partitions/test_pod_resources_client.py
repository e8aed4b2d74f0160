"""What kubelet's podresources socket answers, and what becomes of it when it does not."""

import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from grpclib.const import Status

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.partitions.policy.kubelet_listing import KubeletConfirmation, KubeletListing, ListingUnavailable
from vgpu_kube.kubelet.device_lists import ListedDevice
from vgpu_kube.kubelet.pod_resources import SOCKET
from vgpu_simulator.kubelet.claims import ClaimCache
from vgpu_simulator.kubelet.pod_resources import KubeletPod, PodResources
from vgpu_simulator.kubelet.values import Claim, Device
from vgpu_state.ids import ContainerName
from vgpu_testkit.dra.values import POD

pytestmark = pytest.mark.usefixtures("virtual_time")

TWO = Claim(namespace="research", name="two-workers", uid="3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")
TRAIN = ContainerName("train")
_PATIENCE_S = 1.0
POD_KNOWN = KubeletPod(
    namespace="research",
    name="two-workers-0",
    containers={"train": ("two-workers",), "plain": ()},
    init={"fetch": ("two-workers",)},
    sidecars={"watch": ("two-workers",)},
)


def device(name: str, share_id: str | None) -> Device:
    return Device(
        request_names=("gpu",), pool_name="node-a", device_name=name, cdi_device_ids=(f"a.b/c={name}",), share_id=share_id
    )


def listed(name: str, share_id: str | None, *, driver: str = "manager.nvidia.com") -> ListedDevice:
    return ListedDevice(
        claim_namespace="research",
        claim_name="two-workers",
        driver=driver,
        pool="node-a",
        device=name,
        share_id=share_id,
    )


class Clock:
    """Seconds, by hand."""

    def __init__(self) -> None:
        self.now_s = 1000.0

    def __call__(self) -> float:
        return self.now_s


@pytest.fixture
def clock() -> Clock:
    return Clock()


def make_kubelet(folder: Path, release: str = "1.37", *, clock: Callable[[], float] = time.monotonic) -> PodResources:
    claims = ClaimCache()
    claims.note([TWO])
    claims.record_prepared("manager.nvidia.com", {TWO.uid: (device("vgpu-5", "s-5"), device("gpu-1", None))})
    claims.record_prepared("net.example.com", {TWO.uid: (device("nic-0", None),)})
    kubelet = PodResources(folder, claims, release=release, clock=clock)
    kubelet.note(POD_KNOWN)
    return kubelet


@pytest.fixture
async def kubelet(short_dir: Path, clock: Clock) -> AsyncIterator[PodResources]:
    kubelet = make_kubelet(short_dir, clock=clock)
    await kubelet.start()
    yield kubelet
    await kubelet.stop()


@pytest.fixture
async def client(short_dir: Path, clock: Clock) -> AsyncIterator[PodResourcesClient]:
    async with PeerSocket(str(short_dir / SOCKET), peer="kubelet", clock=clock) as peer:
        # Long, so that no busy machine ends a call that is answered; those that are not hang for ever.
        yield PodResourcesClient(peer, clock=clock, answer_s=_PATIENCE_S)


async def word(client: PodResourcesClient) -> KubeletConfirmation:
    told = await client.get(POD, TRAIN)
    assert isinstance(told, ListingUnavailable)
    return told.word


async def test_listing_has_the_container_with_its_devices(client: PodResourcesClient, kubelet: PodResources) -> None:
    told = [await client.get(POD, ContainerName(name)) for name in ("watch", "train", "plain", "unknown")]

    given = frozenset({listed("vgpu-5", "s-5"), listed("gpu-1", None), listed("nic-0", None, driver="net.example.com")})
    assert told == [
        KubeletListing(containers={"watch": given}),
        KubeletListing(containers={"train": given}),
        KubeletListing(containers={"plain": frozenset()}),
        KubeletListing(containers={}),
    ]


async def test_kubelet_before_1_35_tells_no_share(short_dir: Path, client: PodResourcesClient) -> None:
    kubelet = make_kubelet(short_dir, "1.34")
    await kubelet.start()

    told = await client.get(POD, TRAIN)

    assert isinstance(told, KubeletListing)
    assert listed("vgpu-5", None) in told.containers["train"]
    await kubelet.stop()


async def test_kubelet_before_1_34_is_an_error_with_its_words(short_dir: Path, client: PodResourcesClient) -> None:
    kubelet = make_kubelet(short_dir, "1.33")
    await kubelet.start()

    assert await client.get(POD, TRAIN) == ListingUnavailable(
        word=KubeletConfirmation.ERROR, detail="PodResources API Get method disabled"
    )
    await kubelet.stop()


async def test_pod_that_kubelet_does_not_know_is_distinguished(short_dir: Path, client: PodResourcesClient) -> None:
    kubelet = PodResources(short_dir, ClaimCache(), release="1.37")
    await kubelet.start()

    assert await word(client) is KubeletConfirmation.POD_UNKNOWN
    await kubelet.stop()


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (Status.UNIMPLEMENTED, KubeletConfirmation.UNIMPLEMENTED),
        (Status.RESOURCE_EXHAUSTED, KubeletConfirmation.BUSY),
        (Status.DEADLINE_EXCEEDED, KubeletConfirmation.TIMEOUT),
        (Status.INTERNAL, KubeletConfirmation.ERROR),
        (Status.PERMISSION_DENIED, KubeletConfirmation.ERROR),
        (Status.UNAVAILABLE, KubeletConfirmation.ERROR),
    ],
)
async def test_each_kubelet_error_is_distinguished(
    client: PodResourcesClient, kubelet: PodResources, status: Status, expected: KubeletConfirmation
) -> None:
    kubelet.fails_with = status

    assert await word(client) is expected


async def test_calls_beyond_kubelets_rate_limit_are_sent_and_reported_as_busy(
    client: PodResourcesClient, kubelet: PodResources
) -> None:
    burst = [await client.get(POD, TRAIN) for _ in range(12)]

    assert [t.word for t in burst if isinstance(t, ListingUnavailable)] == [KubeletConfirmation.BUSY, KubeletConfirmation.BUSY]
    assert kubelet.calls == 12


async def test_missing_socket_counts_as_unavailable(client: PodResourcesClient) -> None:
    assert await word(client) is KubeletConfirmation.AWAY


async def test_kubelet_that_restarts_is_asked_at_its_new_socket(
    client: PodResourcesClient, kubelet: PodResources, clock: Clock
) -> None:
    assert isinstance(await client.get(POD, TRAIN), KubeletListing)
    await kubelet.stop()
    assert await word(client) is KubeletConfirmation.AWAY
    await kubelet.start()
    clock.now_s += 1.1

    assert isinstance(await client.get(POD, TRAIN), KubeletListing)


async def test_hung_kubelet_is_not_called_for_ten_seconds(
    client: PodResourcesClient, kubelet: PodResources, clock: Clock
) -> None:
    kubelet.is_hung = True

    first = await word(client)
    paused = [await word(client) for _ in range(50)]
    clock.now_s += 9.9
    still = await word(client)
    clock.now_s += 0.2
    again = await word(client)

    assert (first, set(paused), still, again) == (
        KubeletConfirmation.TIMEOUT,
        {KubeletConfirmation.PAUSED},
        KubeletConfirmation.PAUSED,
        KubeletConfirmation.TIMEOUT,
    )
    assert kubelet.calls == 2


async def test_recovered_kubelet_is_called_each_time(client: PodResourcesClient, kubelet: PodResources, clock: Clock) -> None:
    kubelet.is_hung = True
    assert await word(client) is KubeletConfirmation.TIMEOUT
    kubelet.is_hung = False
    clock.now_s += 10.0

    told = [await client.get(POD, TRAIN) for _ in range(3)]

    assert [type(t) for t in told] == [KubeletListing, KubeletListing, KubeletListing]


async def test_devices_of_device_plugins_are_told_of_all_pods(client: PodResourcesClient, kubelet: PodResources) -> None:
    for number in range(2):
        devices = {"nvidia.com/gpu": (f"GPU-{number}", f"GPU-{number + 2}::1"), "example.com/nic": ("eth0",)}
        kubelet.note(KubeletPod(namespace="a", name=f"pod-{number}", containers={"train": ()}, plugin_devices=devices))

    assert await client.plugin_devices() == {
        "nvidia.com/gpu": {"GPU-0", "GPU-1", "GPU-2::1", "GPU-3::1"},
        "example.com/nic": {"eth0"},
    }


async def test_no_devices_are_reported_while_kubelet_is_unavailable(client: PodResourcesClient) -> None:
    assert await client.plugin_devices() is None
