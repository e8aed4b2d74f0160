"""Measures where kube-scheduler places GPU pods with packing off and on, and how fast. Needs `make cluster`, but no root.

The control plane and the webhook are real. The nodes are Node objects with dra-plugin's ResourceSlices for 8 H100.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
from dataclasses import asdict
from pathlib import Path

from vgpu_placement import documents, report
from vgpu_placement.scenarios import BURST, REPLICAS, Scenarios
from vgpu_placement.trace import BadTrace, Trace, generate_trace, read_trace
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
        trace = read_trace(options.trace) if options.trace else generate_trace(0)
        programs = find_programs().get(options.release)
        if programs is None:
            raise ClusterFailed(f"Kubernetes {options.release} is not built: run make cluster K8S={options.release}")
        options.output.mkdir(parents=True, exist_ok=True)
        results = _measure(options, trace, programs)
    except (BadTrace, ClusterFailed, ApiError, NotSettled, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted")
    text = (
        f"Kubernetes {results.kubernetes} on {os.cpu_count()} CPUs. Trace: {results.trace}. "
        f"Nodes: {results.nodes}. Seeds: {options.seeds}.\n\n{report.table(results)}"
    )
    (options.output / "results.json").write_text(json.dumps(asdict(results)))
    (options.output / "results.md").write_text(text)
    print(text, end="")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m vgpu_placement", description=__doc__)
    add = parser.add_argument
    add("--trace", type=Path, help="a pod list in the openb format, or the directory of openb (default: a generated trace)")
    meanings = "; ".join(f"{name} {meaning}" for name, meaning in _SCENARIOS.items())
    add("--scenarios", nargs="+", choices=_SCENARIOS, default=_SCENARIOS, metavar="NAME", help=f"{meanings} (default: all)")
    add("--seeds", type=_parse_count, default=3, help="orders of the trace, with the seeds 0, 1 and so on (default: %(default)s)")
    add("--nodes", type=_parse_count, default=report.NODES, help="nodes, except for throughput (default: %(default)s)")
    add("--large-nodes", type=_parse_count, default=report.LARGE_NODES, help="nodes for throughput (default: %(default)s)")
    add("--pods", type=_parse_count, default=100, help="pods that throughput schedules (default: %(default)s)")
    add("--release", default=DEFAULT_RELEASE, help="Kubernetes release (default: %(default)s)")
    add("--output", type=Path, default="build/placement", help="directory for results.json and results.md (default: %(default)s)")
    return parser


def _parse_count(text: str) -> int:
    if not (text.isascii() and text.isdigit() and int(text)):
        raise argparse.ArgumentTypeError(f"expected a positive integer, not {text!r}")
    return int(text)


def _measure(options: argparse.Namespace, trace: Trace, programs: Programs) -> report.Results:
    results = report.Results(
        trace=options.trace.resolve().name if options.trace else "generated",
        kubernetes=programs.version,
        nodes=options.nodes,
        large_nodes=options.large_nodes,
    )
    for name in (one for one in _SCENARIOS if one in options.scenarios):
        for measured, has_packing in ((results.off, False), (results.on, True)):
            print(f"{name}, packing {'on' if has_packing else 'off'} …", file=sys.stderr, flush=True)
            _run(name, Scenarios(programs=programs, has_packing=has_packing), options, trace, into=measured)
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
