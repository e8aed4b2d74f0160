"""Checks of dra-plugin's metrics: kernel memory limits, the enforcement library, overruns and unpublished GPUs."""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass

from vgpu_kubectl.commands.doctor.finding import Finding, good, join_names, note, wrong
from vgpu_kubectl.commands.doctor.policy.neighbors import foreign_state
from vgpu_kubectl.installation import unpublished
from vgpu_kubectl.installation.samples import Sample, parse_samples, true_labels
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_gib
from vgpu_kubectl.model.messages.explanation import add_component
from vgpu_state.container_abi import Library

_REQUIREMENT = "vgpu_dra_driver_limits_missing"
_BUILD = "vgpu_dra_library_info"
_MIG_OBSTACLE = "vgpu_dra_dynamic_mig_unavailable"
_OVERRUN = "vgpu_dra_memory_overrun_bytes"
_MAX_OVERRUNS = 10

_GAUGES = {
    "VgpuClaimQuarantined": "vgpu_dra_quarantined_claims",
    "VgpuConfigurationRejected": "vgpu_dra_configuration_rejected",
    "VgpuDynamicMigUnavailable": _MIG_OBSTACLE,
    "VgpuOtherGpuStack": "vgpu_dra_other_gpu_stacks",
}

_GATE, _MOUNT, _CGROUP_V2 = "feature_gate", "writable_cgroup", "cgroup_v2"
_HOST_REQUIREMENTS = {
    _CGROUP_V2: "cgroup v2",
    "dmem_controller": "the cgroup controller dmem (Linux 6.14 or later with CONFIG_CGROUP_DMEM)",
    "driver_615": "NVIDIA driver 615 or later",
    "gpu_region": "a GPU in dmem.capacity (open kernel modules, no MIG)",
}
_KERNEL_PAGE = markup("docs/operate/driver-memory-limits.md")
_LIBRARY_PAGE = markup("docs/operate/enforcement-library.md")
_ENABLE = add_component("driver-memory-limits").before(markup(t": {_KERNEL_PAGE}"))


@dataclass(frozen=True, slots=True, kw_only=True)
class OverrunningContainer:
    """A container that holds more memory on a GPU than its limit."""

    namespace: str
    pod: str
    container: str
    gpu_uuid: str
    excess_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeReport:
    """The facts in one dra-plugin's metrics.

    `missing` has the unmet requirements of memory limits in the kernel, and is None if dra-plugin does not report them. `build`
    describes the library, or is "" without one. `solved` has the reasons of Events that the report supersedes.
    `mig_obstacle` is the reason why the node lacks MIG placements that its pool requests, or empty.
    """

    missing: frozenset[str] | None
    build: str
    solved: frozenset[str]
    mig_obstacle: str
    offenders: tuple[OverrunningContainer, ...]
    unpublished_gpus: tuple[unpublished.UnpublishedGpu, ...]
    foreign: tuple[foreign_state.Reported, ...]


def parse_report(metrics: bytes, node: str) -> NodeReport:
    """Parses metrics in Prometheus' text format. Malformed lines are ignored."""
    samples = parse_samples(metrics, _REQUIREMENT, _BUILD, _OVERRUN, *_GAUGES.values())
    requirements = [sample for sample in samples[_REQUIREMENT] if "requirement" in sample.labels]
    return NodeReport(
        missing=frozenset(true_labels(requirements, "requirement")) if requirements else None,
        build=min((_describe_build(sample) for sample in samples[_BUILD] if sample.value), default=""),
        solved=frozenset(_solved(metrics, samples)),
        mig_obstacle=min(true_labels(samples[_MIG_OBSTACLE], "reason"), default=""),
        offenders=tuple(_offender(sample) for sample in samples[_OVERRUN] if sample.value),
        unpublished_gpus=tuple(unpublished.parse_unpublished(node, metrics)),
        foreign=tuple(foreign_state.parse_foreign_state(metrics)),
    )


def check_enforcement(reports: Mapping[str, NodeReport]) -> Iterator[Finding]:
    """Yields the findings about how these nodes enforce limits. Nodes with the same result share a finding."""
    yield from _check_kernels(reports)
    yield from _check_builds(reports)
    yield from _check_overruns(reports)
    yield from foreign_state.check_foreign_state({node: report.foreign for node, report in reports.items()})


def check_disabled_kernel_limits(reports: Mapping[str, NodeReport]) -> Iterator[Finding]:
    """Reports what nodes lack for kernel memory limits, where that feature is disabled. `check_enforcement` omits those nodes."""
    for missing, nodes in _grouped(reports, lambda report: report.missing).items():
        if missing and _GATE in missing:
            yield from _check_kernel(missing, join_names(nodes))


def check_unpublished(reports: Mapping[str, NodeReport]) -> Iterator[Finding]:
    """Reports the GPUs without a published device. They are notes, because an operator may keep a GPU in MIG mode on purpose."""
    for message, remedy in unpublished.explain([gpu for report in reports.values() for gpu in report.unpublished_gpus]):
        yield note(message, remedy)


def unchecked(nodes: list[str], reason: str, advice: str) -> Finding:
    return note(
        f"the enforcement library and kernel memory limits were not checked on {join_names(nodes)}, because {reason}", advice
    )


def _offender(sample: Sample) -> OverrunningContainer:
    namespace, pod, container, uuid = (sample.labels.get(name, "?") for name in ("namespace", "pod", "container", "uuid"))
    return OverrunningContainer(namespace=namespace, pod=pod, container=container, gpu_uuid=uuid, excess_bytes=int(sample.value))


def _solved(metrics: bytes, samples: Mapping[str, list[Sample]]) -> Iterator[str]:
    for reason, gauge in _GAUGES.items():
        is_exported = f"# TYPE {gauge} ".encode() in metrics  # A gauge with labels can have no sample.
        if is_exported and not any(sample.value for sample in samples[gauge]):
            yield reason


def _check_kernels(reports: Mapping[str, NodeReport]) -> Iterator[Finding]:
    for missing, nodes in _grouped(reports, lambda report: report.missing).items():
        if missing is None:
            advice = "it may still be starting, so retry"
            yield unchecked(nodes, "dra-plugin does not report them", advice)
        elif _GATE not in missing:
            yield from _check_kernel(missing, join_names(nodes))


def _check_kernel(missing: frozenset[str], nodes: str) -> Iterator[Finding]:
    missing_on_host = missing - {_GATE, _MOUNT}
    if not missing:
        yield good(f"the kernel enforces GPU memory limits on {nodes}")
    elif missing_on_host:
        needed = [text for name, text in _HOST_REQUIREMENTS.items() if name in missing] + sorted(
            missing_on_host - _HOST_REQUIREMENTS.keys()
        )
        message = f"the kernel cannot enforce GPU memory limits on {nodes}; missing: {', '.join(needed)}"
        yield note(message, markup(t"this feature is optional and experimental: {_KERNEL_PAGE}"))
    elif _GATE in missing:
        yield note(f"the kernel could enforce GPU memory limits on {nodes}, but this experimental feature is disabled", _ENABLE)
    # With cgroup v1, the mount is a read-only tmpfs regardless of the manifests.
    if _MOUNT in missing and missing.isdisjoint({_GATE, _CGROUP_V2}):
        message = f"the feature gate DriverMemoryLimits is enabled on {nodes}, but dra-plugin's cgroup mount is read-only"
        yield wrong(f"{message}, so it cannot set memory limits in the kernel", _ENABLE)


def _check_builds(reports: Mapping[str, NodeReport]) -> Iterator[Finding]:
    builds = {build: nodes for build, nodes in _grouped(reports, lambda report: report.build).items() if build}
    listed = "; ".join(f"{build} on {join_names(nodes)}" for build, nodes in builds.items())
    if len(builds) > 1:
        advice = markup(t"finish the rollout of dra-plugin, and pin any librarySet.image by digest: {_LIBRARY_PAGE}")
        yield note(f"nodes run {len(builds)} different builds of the enforcement library: {listed}", advice)
    elif builds:
        yield good(f"the enforcement library is {listed}")


def _check_overruns(reports: Mapping[str, NodeReport]) -> Iterator[Finding]:
    overruns = [(node, offender) for node, report in sorted(reports.items()) for offender in report.offenders]
    overruns.sort(key=lambda pair: pair[1].excess_bytes, reverse=True)
    if not overruns:
        return
    listed = "".join(
        f"\n- container {offender.container} of pod {offender.namespace}/{offender.pod}: "
        f"{format_gib(offender.excess_bytes)} too much on {node}, {offender.gpu_uuid}"
        for node, offender in overruns[:_MAX_OVERRUNS]
    )
    more = f"\n- and {len(overruns) - _MAX_OVERRUNS} more" if len(overruns) > _MAX_OVERRUNS else ""
    largest = overruns[0][1]
    advice = markup(
        t"resize or stop them; `kubectl vgpu why {largest.pod} -n {largest.namespace}` prints the size that fits: "
        t"docs/operate/overruns.md"
    )
    yield wrong(f"containers exceed their GPU memory limit, so other pods on their GPUs can run out:{listed}{more}", advice)


def _grouped[Key: Hashable](reports: Mapping[str, NodeReport], answer: Callable[[NodeReport], Key]) -> dict[Key, list[str]]:
    nodes: defaultdict[Key, list[str]] = defaultdict(list)
    for node in sorted(reports):
        nodes[answer(reports[node])].append(node)
    return nodes


def _describe_build(sample: Sample) -> str:
    """Returns the library and its digest."""
    library = "built-in" if sample.labels.get("library") == Library.BUILTIN else "external"
    return f"the {library} build sha256:{sample.labels.get('sha256', '')[:12]}"
