"""Who is answered first when many ask."""

import asyncio

from vgpu_daemon import run
from vgpu_webhook.serving.acceptor import FairAcceptor


async def test_client_that_floods_the_webhook_lets_others_go_before_its_next_question() -> None:
    acceptor, order = FairAcceptor(lambda _address: None), list[str]()

    async def ask(address: str) -> None:
        await acceptor.wait_turn(address)
        order.append(address)

    async with asyncio.TaskGroup() as group:
        for address in ("flood", "flood", "flood", "flood", "api-server", "api-server"):
            group.create_task(ask(address))
        await asyncio.sleep(0)
        async with run.background_tasks({"turns": acceptor.give_turns()}):
            while len(order) < 6:
                await asyncio.sleep(0)

    assert order == ["flood", "api-server", "flood", "api-server", "flood", "flood"]
