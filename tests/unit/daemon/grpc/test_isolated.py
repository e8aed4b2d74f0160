"""A cancellation is not lost when grpclib cancels the same call at the same moment."""

import asyncio

import pytest
from grpclib.exceptions import StreamTerminatedError
from grpclib.utils import Wrapper

from vgpu_daemon.grpc.isolated import run_isolated

pytestmark = pytest.mark.usefixtures("virtual_time")


async def broken_call(wrapper: Wrapper, begun: asyncio.Event) -> None:
    """Behaves like grpclib when a connection breaks: every cancellation becomes an error of its own."""
    with wrapper:
        begun.set()
        await asyncio.Event().wait()


async def test_caller_that_is_cancelled_while_its_connection_breaks_sees_that_it_is() -> None:
    wrapper, begun = Wrapper(), asyncio.Event()
    caller = asyncio.create_task(run_isolated(broken_call(wrapper, begun)))
    await begun.wait()

    wrapper.cancel(StreamTerminatedError("connection lost"))
    caller.cancel()
    await asyncio.wait([caller])

    assert caller.cancelled()


async def test_without_it_the_cancellation_would_be_lost() -> None:
    """Shows the fault of grpclib that `run_isolated` works around. If this test fails, it may no longer be needed."""
    wrapper, begun = Wrapper(), asyncio.Event()
    caller = asyncio.create_task(broken_call(wrapper, begun))
    await begun.wait()

    wrapper.cancel(StreamTerminatedError("connection lost"))
    caller.cancel()
    await asyncio.wait([caller])

    assert not caller.cancelled()
    with pytest.raises(StreamTerminatedError):
        caller.result()


async def test_connection_that_breaks_is_the_calls_error() -> None:
    wrapper, begun = Wrapper(), asyncio.Event()
    caller = asyncio.create_task(run_isolated(broken_call(wrapper, begun)))
    await begun.wait()

    wrapper.cancel(StreamTerminatedError("connection lost"))

    with pytest.raises(StreamTerminatedError, match=r"^connection lost$"):
        await caller


async def test_call_that_does_not_end_is_ended_at_its_time() -> None:
    begun = asyncio.Event()

    with pytest.raises(TimeoutError):
        await run_isolated(broken_call(Wrapper(), begun), timeout_s=0.01)

    assert begun.is_set()


async def test_result_of_the_call_is_returned() -> None:
    async def call() -> int:
        return 7

    assert await run_isolated(call()) == 7
