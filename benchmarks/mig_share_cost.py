"""Measures how much dynamic MIG on a tenth of the nodes adds to the scheduler's CPU time for a share. Needs `make cluster`.

Two real control planes run side by side, with Node objects that have dra-plugin's ResourceSlices for 8 H100. In one of them,
every tenth node has GPUs in MIG mode and `mig: instances`. They get the same pods in alternating rounds, so that other load
on the machine affects both alike. Exits with 1 if a ratio misses the performance target.
"""

import argparse
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace

from vgpu_dra.slices.policy import devices
from vgpu_dra.slices.policy.features import Features
from vgpu_placement import documents
from vgpu_placement.comparison import SHARE, TimedCluster, check_scheduled, check_target, compare, start
from vgpu_placement.control_plane import RAISED_QPS, control_plane
from vgpu_placement.installation import PODS, install
from vgpu_placement.scheduling import NODES, SLICES, scheduling
from vgpu_placement.trace import DEFAULT_NODE
from vgpu_simulator.cluster.programs import Programs
from vgpu_testkit.dra.values import INVENTORY
from vgpu_testkit.dynamic_mig import dynamic_gpu, pool_settings
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, pod_for, request

_TARGET = 1.2
_CLAIMS_PER_NODE = 12  # half of the shares that fit, or of the 2g.20gb instances
_CLAIMS = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
_TAINT = {"key": "example.com/mig", "effect": "NoSchedule"}
_FEATURES = Features(has_counters=True, has_taints=True, has_informing_taints=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class _DynamicNodes:
    names: list[str]
    mig_gpus: int
    is_tainted: bool

    def offer(self) -> devices.PublishedDevices:
        gpus = (*INVENTORY.gpus[: 8 - self.mig_gpus], *(dynamic_gpu(index) for index in range(8 - self.mig_gpus, 8)))
        return devices.plan_devices(
            replace(INVENTORY, gpus=gpus), settings=pool_settings("mig: instances"), features=_FEATURES, taints={}, used=()
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mig-gpus", type=int, choices=range(1, 9), default=8, help="of a dynamic node (default: %(default)s)")
    parser.add_argument("--taint", action="store_true", help="give the dynamic nodes a taint that only MIG pods tolerate")
    options, programs = start(parser, least_nodes=20)
    with ExitStack() as stack:
        every_tenth = [documents.node_name(number) for number in range(0, options.nodes, 10)]
        dynamic = _DynamicNodes(names=every_tenth, mig_gpus=options.mig_gpus, is_tainted=options.taint)
        variants = (replace(dynamic, names=[]), dynamic)
        clusters = [stack.enter_context(_cluster(programs, options.nodes, variant)) for variant in variants]
        print("| Cluster | Without dynamic MIG | A tenth of the nodes dynamic | Ratio |\n|---|---|---|---|")
        ratios = [compare("Nearly empty", clusters, pods=2 * options.nodes)]
        for cluster, variant in zip(clusters, variants, strict=True):
            _fill_half(cluster, variant, options.nodes)
        ratios.append(compare("Half full", clusters, pods=2 * options.nodes))
    check_target(ratios, _TARGET)


@contextmanager
def _cluster(programs: Programs, nodes: int, dynamic: _DynamicNodes) -> Iterator[TimedCluster]:
    with control_plane(programs, client_qps=RAISED_QPS) as plane:
        for name in map(documents.node_name, range(nodes)):
            spec = {"taints": [_TAINT]} if dynamic.is_tainted and name in dynamic.names else {}
            node = plane.api.create(NODES, {**documents.node(name, DEFAULT_NODE), "spec": spec})
            for resource_slice in documents.slices(node, dynamic.offer() if name in dynamic.names else documents.DEFAULT_OFFER):
                plane.api.create(SLICES, resource_slice)
        install(plane, [SHARE], has_packing=False)
        with scheduling(plane.api) as scheduler:
            cluster = TimedCluster(plane, scheduler)
            cluster.warm_up()
            yield cluster


def _fill_half(cluster: TimedCluster, dynamic: _DynamicNodes, nodes: int) -> None:
    """Fills half of the GPUs, so that both clusters have the same number of claims."""
    mig_nodes = dynamic.names * (_CLAIMS_PER_NODE * dynamic.mig_gpus // 8)
    for number, node in enumerate(mig_nodes):
        claim = claim_for(request("mig-manager", f"{ATTRIBUTES}.profile == '2g.20gb'"), name=f"mig-{number}")
        cluster.plane.api.create(_CLAIMS, claim)
        pod = pod_for(f"mig-{number}", claim, nodeSelector={"kubernetes.io/hostname": node}, tolerations=[_TAINT])
        cluster.plane.api.create(PODS, pod)
    check_scheduled(cluster.scheduler.take_decisions(len(mig_nodes)))
    cluster.place(SHARE, nodes * _CLAIMS_PER_NODE - len(mig_nodes) - cluster.placed)


if __name__ == "__main__":
    main()
