"""The self-test's further Jobs for a whole GPU: one whose claim configures MPS, and one whose claim sets a time slice."""

from collections.abc import Iterator
from dataclasses import replace

from vgpu_kubectl.commands.selftest import offers
from vgpu_kubectl.commands.selftest.policy import kinds
from vgpu_kubectl.commands.selftest.policy.check import Check, skipped
from vgpu_kubectl.commands.selftest.policy.verdicts import utilization
from vgpu_kubectl.commands.selftest.policy.verdicts.device import validate_strategy
from vgpu_kubectl.commands.selftest.run import Run

COMPONENTS = {kinds.MPS: "mps", kinds.TIME_SLICE: "gpu-setup"}
"""The component that each strategy requires. Its container has the same name."""


class SharingRun(Run):
    """A run that tests `scope.strategy`. Its checks are named after the strategy."""

    def checks(self) -> Iterator[Check]:
        names = {"pod": self.scope.strategy, utilization.NAME: f"{self.scope.strategy}-{utilization.NAME}"}
        return (replace(check, name=names.get(check.name, check.name)) for check in super().checks())

    def steps(self) -> Iterator[Check]:
        strategy, component = self.scope.strategy, COMPONENTS[self.scope.strategy]
        if not offers.has_service(self.api, self.node or "", component):
            yield skipped(strategy, f"requires components/{component}, which does not run on {self.node}")
            return
        pod, log = self.start_probe(self.read_node())
        yield (check := validate_strategy(log, strategy))
        if strategy == kinds.MPS and check.result == "pass":
            yield self.wait_for_utilization(pod, log)
