"""What is held while it may still succeed, and that it ends."""

from collections.abc import Awaitable, Callable, Iterator

import pytest

from vgpu_dra.claims.policy.occupancy import DeviceInUse
from vgpu_dra.kubelet.retries import retry_transient
from vgpu_state.errors import NotReady, PreconditionFailed

pytestmark = pytest.mark.usefixtures("virtual_time")


def answering(*outcomes: Exception | str) -> Callable[[], Awaitable[str]]:
    left: Iterator[Exception | str] = iter(outcomes)

    async def act() -> str:
        outcome = next(left)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    return act


async def test_transient_error_is_retried_until_it_clears() -> None:
    act = answering(NotReady("the API server is away"), DeviceInUse("held by another"), "prepared")

    assert await retry_transient(act, over=(NotReady, DeviceInUse), for_s=30.0) == "prepared"


async def test_last_error_is_raised_when_another_retry_would_miss_the_deadline() -> None:
    act = answering(NotReady("first"), NotReady("second"), "too late")

    with pytest.raises(NotReady, match=r"^second$"):
        await retry_transient(act, over=(NotReady,), for_s=0.4)


async def test_permanent_error_is_raised_immediately() -> None:
    """A permanently rejected claim must not delay the other claims of its call."""
    act = answering(PreconditionFailed("no such claim"), "never asked")

    with pytest.raises(PreconditionFailed, match=r"^no such claim$"):
        await retry_transient(act, over=(NotReady, DeviceInUse), for_s=30.0)

    assert await act() == "never asked"
