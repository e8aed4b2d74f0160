"""Two instances of the webhook and one budget: whatever happens in which order, the claims never exceed it."""

import asyncio
import json
import random
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Self
from urllib.parse import urlsplit

import pytest

from vgpu_kube.budgets import Amount, Document
from vgpu_kube.connection import KubeApi
from vgpu_state.errors import NotReady
from vgpu_testkit.messages import Mentions
from vgpu_testkit.virtual_time import VirtualTime
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.budgets.queues import Queues
from vgpu_webhook.budgets.reservations import Reservations
from vgpu_webhook.budgets.usage import UsageCache
from vgpu_webhook.budgets.validator import BudgetValidator
from vgpu_webhook.budgets.workloads import Workloads
from vgpu_webhook.cluster.view import ClusterView

GIB = 1 << 30
BUDGET = 100
UNKNOWN = -1
_MOST_AT_ONCE = 5

pytestmark = pytest.mark.usefixtures("virtual_time")


def _amount_of(claim: Document) -> Amount:
    if claim["spec"]["gib"] == UNKNOWN:
        raise NotReady("no GPU is known yet")
    return Amount(memory_bytes=claim["spec"]["gib"] * GIB)


def _claim(name: str, uid: str, gib: int) -> Document:
    """A claim as this test writes it. What real ones take is tested elsewhere."""
    return {"metadata": {"name": name, "uid": uid, "namespace": "team-a"}, "spec": {"gib": gib}}


@dataclass(slots=True)
class Response:
    """What the client of kubernetes-asyncio returns."""

    status: int
    body: object
    headers: dict[str, str] = field(default_factory=dict)

    @property
    def content(self) -> Self:
        return self

    async def iter_any(self) -> AsyncIterator[bytes]:
        yield json.dumps(self.body).encode()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None: ...


@dataclass(slots=True)
class ApiServer:
    """Stores one namespace with its claims, and Leases with their versions. Answers a request when the test says so."""

    claims: dict[str, Document] = field(default_factory=dict)
    leases: dict[str, Document] = field(default_factory=dict)
    version: int = 0
    waiting: list[Callable[[], None]] = field(default_factory=list)
    is_brisk: bool = False
    budget: str = f"{BUDGET}Gi"

    async def call_api(self, path: str, method: str, *, body: Any = None, **_: object) -> Response:
        await asyncio.sleep(0)
        if not self.is_brisk:
            turn = asyncio.Event()
            self.waiting.append(turn.set)
            await turn.wait()
        return self._answer(method, urlsplit(path).path.rpartition("/")[2], body)

    def _answer(self, method: str, name: str, body: Any) -> Response:
        match method, name:
            case "GET", "team-a":
                labels = {"manager.nvidia.com/gpu-memory-budget": self.budget}
                return Response(200, {"metadata": {"name": "team-a", "uid": "n1", "labels": labels}})
            case "GET", "resourceclaims":
                return Response(200, {"metadata": {}, "items": list(self.claims.values())})
            case "GET", _:
                return Response(200, self.leases[name]) if name in self.leases else Response(404, {"message": "not found"})
            case "POST", "leases":
                name = body["metadata"]["name"]
                return self._store(name, body) if name not in self.leases else Response(409, {"message": "already exists"})
            case _:
                is_same = self.leases[name]["metadata"]["resourceVersion"] == body["metadata"]["resourceVersion"]
                return self._store(name, body) if is_same else Response(409, {"message": "modified"})

    def _store(self, name: str, lease: Any) -> Response:
        self.version += 1
        self.leases[name] = {**lease, "metadata": {**lease["metadata"], "resourceVersion": str(self.version)}}
        return Response(200, self.leases[name])


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vgpu_webhook.budgets.validator._PAUSES_S", (0.0, 0.0, 0.0))


class World:
    """Users create and delete claims, and the API server asks one of two webhooks about each creation."""

    def __init__(self, *, is_brisk: bool = False) -> None:
        self.api = ApiServer(is_brisk=is_brisk)
        self._now_s = 1_800_000_000.0
        self._asked: dict[asyncio.Task[AdmissionResponse], Document] = {}
        self._made = 0
        self._untold: list[tuple[set[str], str]] = []
        self._gone: tuple[set[str], set[str]] = (set(), set())
        self._validators = [self._validator(gone) for gone in self._gone]

    def _validator(self, gone: set[str]) -> BudgetValidator:
        async def connect() -> ApiServer:
            return self.api

        api = KubeApi(connect)
        reservations = Reservations(api, "vgpu-manager", lambda: self._now_s)
        view = ClusterView(api)
        view.gone_claims = gone
        cache = UsageCache(api, view, _amount_of)
        return BudgetValidator(api, reservations, cache, Queues(cache, Workloads(api, cache)), sees_allocations=lambda: False)

    @property
    def used_gib(self) -> int:
        return sum(_amount_of(claim).memory_bytes for claim in self.api.claims.values()) // GIB

    def step(self, dice: random.Random) -> None:
        """One of the things happens that can happen now."""
        answered = [task for task in self._asked if task.done()]
        steps: list[Callable[[], object]] = [
            *(partial(self._answer, turn) for turn in self.api.waiting),
            *(partial(self.end, task, is_stored=dice.random() < 0.8) for task in answered),
            *(partial(self._tell, news) for news in self._untold),
        ]
        if len(self._asked) < _MOST_AT_ONCE:
            steps += [partial(self.ask, dice.choice((10, 40, 60)), dice.randrange(2))] * 2
        if self.api.claims and dice.random() < 0.3:
            steps.append(partial(self.delete, dice.choice(list(self.api.claims))))
        if not self._asked:
            steps.append(self._pass_minutes)  # a request to the API server lives for one minute at most
        if steps:  # otherwise the webhooks pause after a conflict
            dice.choice(steps)()

    def ask(self, gib: int, validator: int, *, name: str = "", is_dry_run: bool = False) -> asyncio.Task[AdmissionResponse]:
        """Some claims get the name of another one. The API server stores only one of them."""
        self._made += 1
        claim = _claim(name or f"c{self._made % 7}", f"u{self._made}", gib)
        review = _review("resourceclaims", claim, is_dry_run=is_dry_run)
        task = asyncio.get_running_loop().create_task(self._validators[validator](review))
        self._asked[task] = claim
        return task

    async def ask_template(self, gib: int) -> AdmissionResponse:
        return await self._validators[0](
            _review("resourceclaimtemplates", {"metadata": {"name": "t"}, "spec": _claim("", "", gib)})
        )

    def end(self, task: asyncio.Task[AdmissionResponse], *, is_stored: bool) -> None:
        """Makes the API server store the admitted object, or reject it for another reason."""
        claim = self._asked.pop(task)
        if is_stored and not task.result().errors:
            self.api.claims.setdefault(claim["metadata"]["name"], claim)

    def delete(self, name: str) -> None:
        uid = self.api.claims.pop(name)["metadata"]["uid"]
        self._untold += [(gone, uid) for gone in self._gone]

    def tell_all(self) -> None:
        """The webhooks hear which claims were deleted."""
        for news in tuple(self._untold):
            self._tell(news)

    async def come_to_rest(self) -> None:
        """All requests end, and what they leave behind. The API server answers at once from now on."""
        self.api.is_brisk = True
        for turn in self.api.waiting:
            turn()
        await asyncio.gather(*self._asked)
        self._asked.clear()
        self._pass_minutes()
        self.tell_all()

    def _pass_minutes(self) -> None:
        self._now_s += 91

    def _answer(self, turn: Callable[[], None]) -> None:
        self.api.waiting.remove(turn)
        turn()

    def _tell(self, news: tuple[set[str], str]) -> None:
        gone, uid = news
        self._untold.remove(news)
        gone.add(uid)


def _review(resource: str, document: Document, *, is_dry_run: bool = False) -> Review:
    return Review(uid="r", resource=resource, operation="CREATE", namespace="team-a", object=document, is_dry_run=is_dry_run)


async def _settle(time: VirtualTime) -> None:
    """Runs all tasks until they wait for the API server, or pause."""
    await time.advance(0.001)


@pytest.mark.parametrize("seed", range(20))
async def test_two_webhooks_never_exceed_a_budget_and_what_is_free_can_be_had(virtual_time: VirtualTime, seed: int) -> None:
    world, dice = World(), random.Random(seed)
    for _ in range(250):
        world.step(dice)
        await _settle(virtual_time)
        assert world.used_gib <= BUDGET
    await world.come_to_rest()
    free = BUDGET - world.used_gib

    assert (await world.ask(free + 1, 0, name="new")).errors
    assert free == 0 or not (await world.ask(free, 1, name="new")).errors


@pytest.mark.parametrize("answered", range(4))
async def test_a_claim_counts_at_whatever_moment_it_is_stored(virtual_time: VirtualTime, answered: int) -> None:
    """The other webhook has had so many answers when that happens."""
    world = World(is_brisk=True)
    first = world.ask(60, 0, name="first")
    await first
    world.api.is_brisk = False
    late = world.ask(60, 1, name="late")
    await _settle(virtual_time)
    for _ in range(answered):
        world.api.waiting.pop(0)()
        await _settle(virtual_time)
    world.api.is_brisk = True  # for those who ask from now on

    world.end(first, is_stored=True)
    assert not (await world.ask(10, 0, name="other")).errors
    world.api.waiting.pop(0)()

    assert (await late).errors


async def test_of_fifty_at_once_as_many_pass_as_fit_and_few_requests_are_made() -> None:
    world = World(is_brisk=True)

    answers = await asyncio.gather(*(world.ask(10, number % 2, name=f"c{number}") for number in range(50)))

    assert sum(not answer.errors for answer in answers) == 10
    assert world.api.version < 10


async def test_a_dry_run_is_answered_and_takes_nothing() -> None:
    world = World(is_brisk=True)

    assert not (await world.ask(60, 0, is_dry_run=True)).errors
    assert (await world.ask(101, 0, is_dry_run=True)).errors
    assert not (await world.ask(100, 1)).errors


async def test_retry_is_not_denied_because_of_the_first_attempt() -> None:
    """Such as after a quota has rejected the claim."""
    world = World(is_brisk=True)

    assert not (await world.ask(60, 0, name="train")).errors
    assert not (await world.ask(60, 1, name="train")).errors
    assert (await world.ask(60, 1, name="other")).errors == (
        "namespace team-a is limited to 100Gi of GPU memory; its claims have 60Gi (train 60Gi), and this one requests 60Gi; "
        "delete one, or request at most 40Gi",
    )


async def test_claim_deleted_before_any_replica_saw_it_is_not_charged() -> None:
    world = World(is_brisk=True)
    task = world.ask(60, 0, name="short")
    await task
    world.end(task, is_stored=True)
    world.delete("short")
    assert (await world.ask(60, 1, name="next")).errors

    world.tell_all()

    assert not (await world.ask(60, 1, name="next")).errors


async def test_a_template_is_rejected_only_if_none_of_its_claims_can_ever_fit() -> None:
    world = World(is_brisk=True)
    await world.ask(60, 0)

    assert (await world.ask_template(100)).errors == ()
    assert (await world.ask_template(101)).errors == (
        "namespace team-a is limited to 100Gi of GPU memory, and this claim alone requests 101Gi; request at most 100Gi",
    )


async def test_a_malformed_budget_rejects_claims_and_says_why() -> None:
    world = World(is_brisk=True)
    world.api.budget = "100"

    assert (await world.ask(10, 0)).errors == (
        Mentions(
            "the GPU budget of namespace team-a cannot be evaluated",
            "label manager.nvidia.com/gpu-memory-budget",
            "memory is 100 bytes",
            "minimum",
            "256Mi; did you mean 100Gi?",
        ),
    )


async def test_no_claim_is_admitted_while_the_size_of_a_claim_is_unknown() -> None:
    """Templates are admitted, because their claims are validated when they are created."""
    world = World(is_brisk=True)
    words = "the GPU budget of namespace team-a cannot be evaluated: claim whole: no GPU is known yet"
    assert (await world.ask(UNKNOWN, 0, name="whole")).errors == (words,)
    assert (await world.ask_template(UNKNOWN)).errors == ()

    world.api.claims["whole"] = _claim("whole", "u0", UNKNOWN)  # it was created while GPUs were known

    assert (await world.ask(10, 0, name="share")).errors == (words,)
    assert (await world.ask(0, 0, name="network")).errors == ()


async def test_a_claim_without_gpus_asks_nothing_of_the_api_server() -> None:
    world = World()  # it would wait for the answer

    assert await world.ask(0, 0) == AdmissionResponse()
