"""Measures where kube-scheduler places GPU pods with packing off and on, and how fast. Needs `make cluster`, but no root.

The control plane and the webhook are real. The nodes are Node objects with dra-plugin's ResourceSlices for 8 H100.
"""

import argparse
import json
import os
import signal
import sys
from dataclasses import asdict, replace
from pathlib import Path

from vgpu_placement import documents, report
from vgpu_placement.scenarios import BURST, REPLICAS, Scenarios
from vgpu_placement.trace import BadTrace, Size, Trace, generate_trace, read_trace
from vgpu_simulator.cluster.api import ApiError
from vgpu_simulator.cluster.process import ClusterFailed
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, Programs, find_programs
from vgpu_simulator.polling import NotSettled

_SCENARIOS = {
    "sequential": "replays the trace one pod at a time",
    "burst": f"replays it {BURST} pods at once",
    "replicas": f"creates a Deployment of {REPLICAS} shares",
    "throughput": "schedules shares onto many half-full nodes",
}


def main() -> None:
    options = _parser().parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    try:
        results = _measure(options, _trace(options), _programs(options.release))
    except (BadTrace, ClusterFailed, ApiError, NotSettled, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted")
    print(report.report(results), end="")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m vgpu_placement", description=__doc__)
    add = parser.add_argument
    add("--trace", type=Path, help="a pod list in the openb format, or the directory of openb (default: a generated trace)")
    meanings = "; ".join(f"{name} {meaning}" for name, meaning in _SCENARIOS.items())
    add("--scenarios", nargs="+", choices=_SCENARIOS, default=_SCENARIOS, metavar="NAME", help=f"{meanings} (default: all)")
    add("--seeds", type=_parse_count, default=3, help="orders of the trace, with the seeds 0, 1 and so on (default: %(default)s)")
    add("--nodes", type=_parse_count, default=report.NODES, help="nodes, except for throughput (default: %(default)s)")
    size = "size of a node in the replays (default: the trace's most common node with 8 GPUs, or 96 384)"
    add("--node-size", type=_parse_count, nargs=2, metavar=("CPUS", "GIB"), help=size)
    add("--large-nodes", type=_parse_count, default=report.LARGE_NODES, help="nodes for throughput (default: %(default)s)")
    add("--pods", type=_parse_count, default=100, help="pods that throughput schedules (default: %(default)s)")
    add("--hints", action="store_true", help="with packing, also enable node hints, except for throughput")
    add("--release", default=DEFAULT_RELEASE, help="Kubernetes release (default: %(default)s)")
    add("--output", type=Path, default="build/placement", help="directory for results.json and results.md (default: %(default)s)")
    return parser


def _parse_count(text: str) -> int:
    if not (text.isascii() and text.isdigit() and int(text)):
        raise argparse.ArgumentTypeError(f"expected a positive integer, not {text!r}")
    return int(text)


def _trace(options: argparse.Namespace) -> Trace:
    trace = read_trace(options.trace) if options.trace else generate_trace(0)
    if options.node_size is None:
        return trace
    cpus, gib = options.node_size
    return replace(trace, node=Size(cpu_milli=cpus * 1000, memory_mib=gib << 10))


def _programs(release: str) -> Programs:
    programs = find_programs().get(release)
    if programs is None:
        raise ClusterFailed(f"Kubernetes {release} is not built: run make cluster K8S={release}")
    return programs


def _measure(options: argparse.Namespace, trace: Trace, programs: Programs) -> report.Results:
    """Saves the results after each scenario, so that a later failure does not lose them."""
    results = report.Results(
        trace=options.trace.resolve().name if options.trace else "generated",
        kubernetes=programs.version,
        machine_cpus=os.cpu_count() or 1,
        node=trace.node,
        nodes=options.nodes,
        large_nodes=options.large_nodes,
    )
    options.output.mkdir(parents=True, exist_ok=True)
    for name in (one for one in _SCENARIOS if one in options.scenarios):
        for measured, has_packing in ((results.off, False), (results.on, True)):
            print(f"{name}, packing {'on' if has_packing else 'off'} …", file=sys.stderr, flush=True)
            scenarios = Scenarios(programs=programs, has_packing=has_packing, has_hints=has_packing and options.hints)
            _run(name, scenarios, options, trace, into=measured)
        (options.output / "results.json").write_text(json.dumps(asdict(results)))
        (options.output / "results.md").write_text(report.report(results))
    return results


def _run(name: str, scenarios: Scenarios, options: argparse.Namespace, trace: Trace, *, into: report.Measured) -> None:
    seeds = range(options.seeds)
    match name:
        case "sequential":
            into.sequential = [scenarios.replay(trace, nodes=options.nodes, seed=seed, at_once=1) for seed in seeds]
        case "burst":
            into.burst = [scenarios.replay(trace, nodes=options.nodes, seed=seed, at_once=BURST) for seed in seeds]
        case "replicas":
            into.replica_nodes = scenarios.replicas(nodes=options.nodes)
        case "throughput":
            offer = documents.SHARES_ONLY if scenarios.has_packing else documents.DEFAULT_OFFER
            into.throughput = scenarios.throughput(offer, nodes=options.large_nodes, pods=options.pods)


if __name__ == "__main__":
    main()
