"""An idle node's API requests do not depend on its claims. benchmarks/idle_requests.py measures their average rate."""

from pathlib import Path

from vgpu_testkit.api.idle_node import count_requests
from vgpu_testkit.virtual_time import VirtualTime


async def test_node_with_24_steady_pods_makes_at_most_two_requests_a_minute(short_dir: Path, virtual_time: VirtualTime) -> None:
    requests = await count_requests(short_dir, virtual_time, claims=24, idle_s=600)

    assert requests.startup["get claim"] == 24  # for the first write of their usage
    assert set(requests.idle) == {"version", "get", "list", "watch", "watch node", "update claim status"}
    assert requests.idle["update claim status"] == 5
    assert requests.idle.total() <= 19  # with the shortest pauses, also two comparisons of three requests, and eight watches
