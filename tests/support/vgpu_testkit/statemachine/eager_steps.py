"""The steps of the state machine on a node where dra-plugin prepares claims without NRI."""

import os
from collections.abc import Sequence

import pytest
from grpclib.const import Status as Code

from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.nri.plugin_link import PluginRefused
from vgpu_state import container_abi
from vgpu_testkit.dra.bench import register_uuid_in
from vgpu_testkit.node import claims
from vgpu_testkit.statemachine.light_node import KubeletCallFailed
from vgpu_testkit.statemachine.model import Place, Status, Tracked
from vgpu_testkit.statemachine.steps import Steps


class EagerSteps(Steps):
    """The steps that only eager claims have, beside those of `Steps`."""

    async def create_stranger(self, place: Place) -> None:
        """Creates a container for which Prepare has made no partition. NRI reports it, so it is rejected."""
        before = self._stage.stamps()
        with pytest.raises(PluginRefused, match="whose partition was created without NRI for") as rejection:
            await self._node.runtime.create(place.pod, self._spec(place))
        assert rejection.value.code is Code.FAILED_PRECONDITION
        self._tally["create rejected, no partition"] += 1
        self._stage.check_unchanged(before)

    async def prepare_shared(self, claim: Manifest, places: Sequence[Place]) -> None:
        """Prepares a claim without NRI for containers that share a request or are in several pods. It must be rejected."""
        before = self._stage.stamps()
        claims.reserve(claim, places, self._node.claims)
        with pytest.raises(
            KubeletCallFailed, match=r"without NRI its partitions are created at Prepare|can run concurrently and share"
        ):
            await self._node.prepare(claim)
        self._tally["prepare rejected, shared"] += 1
        self._stage.check_unchanged(before)

    async def register_by_uuid(self, tracked: Tracked) -> None:
        """Registers a container with the UUID in its limits file. NRI need not have reported the container."""
        pid = os.getpid()
        self._node.runtime.run_process(tracked.container, pid)
        after = tuple(sorted(tracked.container.pids))
        sources = {mount["destination"]: mount["source"] for mount in tracked.container.config["mounts"]}
        await self._node.register(tracked.container, register_uuid=register_uuid_in(sources[container_abi.CONFIG_DIR]))
        self._tally["registered by UUID" + ("" if tracked.is_bound else ", and bound")] += 1
        for predecessor in self._model.predecessors(tracked.place):
            self._model.expect(predecessor, Status.ABSENT)
        self._model.expect(tracked, Status.STARTED)
        tracked.recorded = after
        self._node.runtime.end_process(tracked.container, pid)
