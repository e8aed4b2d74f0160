"""The ConfigMap vgpu-placeholders of each version opens without loss, and keeps its effect.

Each fixture is the ConfigMap's `data`, as the code of that version wrote it. Never edit or regenerate one.
"""

import json
from datetime import UTC, datetime

from vgpu_controller.placeholders.policy.attempts import Attempt, decode_attempts, encode_attempts
from vgpu_controller.placeholders.policy.node_types import encode_types
from vgpu_testkit.autoscaling.world import World
from vgpu_testkit.compatibility.snapshots import STORED
from vgpu_testkit.kubectl.scheduling import share
from vgpu_testkit.messages import Mentions

_DATA = {file.stem: json.loads(file.read_text()) for file in (STORED / "placeholders").glob("*.json")}
_NEW_YEAR = datetime(2026, 1, 1, tzinfo=UTC)


def test_each_written_version_has_a_fixture():
    stored = {(key, json.loads(text)["schema"]) for data in _DATA.values() for key, text in data.items()}

    assert {("attempts", json.loads(encode_attempts({}))["schema"]), ("types", json.loads(encode_types({}))["schema"])} <= stored


def test_attempts_of_0_5_0_open_whole():
    attempts = decode_attempts(_DATA["0.5.0"]["attempts"])

    assert attempts == {
        "pod-0000": Attempt(node="node-a", since=_NEW_YEAR, is_misfit=True),
        "pod-0001": Attempt(node="node-b", since=_NEW_YEAR, is_misfit=False),
    }


def test_pods_that_0_5_0_has_denied_get_no_node():
    world = World()
    world.add(share(8, 10), count=2)

    world.restart(_DATA["0.5.0"])

    assert world.gpus(60) == []
    assert world.denials() == {"pod-0000": Mentions("node-a can serve its claims;"), "pod-0001": Mentions("idle node node-b")}


def test_zones_of_0_7_0_keep_their_effect():
    world = World()
    world.add(share(8, 10))

    world.restart(_DATA["0.7.0"])

    assert (world.zones(90), world.denials()) == (["b"], {"pod-0000": Mentions("in the zones a, c for", "idle node idle-c;")})


def test_causes_and_types_of_0_6_0_keep_their_effect():
    world = World()
    world.add_pool("g6.4xlarge", "p5.4xlarge")
    world.add(share(39, 10), count=2)

    world.restart(_DATA["0.6.0"])

    assert world.choices() == [("gpus", "p5.4xlarge")]
    assert world.denials() == {
        "pod-0000": Mentions("node-a", "(the selectors of request r0 match no NVIDIA H100 80GB HBM3)"),
        "pod-0001": Mentions("on g6.4xlarge", "a GPU there has 23034Mi and 100 cores"),
    }
