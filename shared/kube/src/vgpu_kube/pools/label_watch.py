"""Follows this node, or one of its labels. It needs only the verb `watch`.

A watch without a resourceVersion starts with the object.
"""

import asyncio
import random
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

from vgpu_daemon import backoff, waiting
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import JsonObject
from vgpu_kube.errors import ApiUnavailable
from vgpu_state.errors import VgpuError
from vgpu_state.ids import NodeName

_WATCH_S = 600.0
_FIRST_EVENT_S = 10.0


async def watch_label(api: KubeApi, node: NodeName, label: str) -> AsyncGenerator[str | VgpuError]:
    """Yields the label's value, empty without the label, whenever the Node changes. Yields each error too, and retries."""
    async with aclosing(watch_node(api, node, lambda document: _value(document, label))) as values:
        async for value in values:
            yield value


async def watch_node[T](api: KubeApi, node: NodeName, parse: Callable[[JsonObject], T]) -> AsyncGenerator[T | VgpuError]:
    """Yields the parsed Node whenever it changes. Yields each error too, and retries."""
    query = {"fieldSelector": f"metadata.name={node}"}
    delays = backoff.delays_s()
    while True:
        timeout_s = backoff.jittered_s(_WATCH_S, chance=random.random())
        try:
            await api.prepare()
            async with aclosing(api.watch("/api/v1/nodes", query=query, timeout_s=timeout_s)) as events:
                async with waiting.deadline(_FIRST_EVENT_S):
                    event = await anext(events, None)
                while event is not None:
                    if event.get("type") in ("ADDED", "MODIFIED"):  # the pods of a deleted Node keep their configuration
                        yield parse(JsonObject(doc=event).inner("object"))
                        delays = backoff.delays_s()
                    event = await anext(events, None)
        except TimeoutError:
            yield ApiUnavailable(f"the API server did not return Node {node} within {_FIRST_EVENT_S:g}s")
        except ApiUnavailable as exc:
            yield exc
            await asyncio.sleep(exc.retry_after_s or 0)
        except VgpuError as exc:
            yield exc
        await asyncio.sleep(backoff.jittered_s(next(delays), chance=random.random()))


def _value(node: JsonObject, label: str) -> str:
    metadata = node.inner("metadata")
    return str(metadata.inner("labels").doc.get(label, "")) if metadata.has("labels") else ""
