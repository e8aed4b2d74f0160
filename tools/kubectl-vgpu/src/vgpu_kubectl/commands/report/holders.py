"""Reads what each container held and used during one piece of the period, and the row to which it belongs."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator

from vgpu_kubectl.commands.report.policy import queries
from vgpu_kubectl.commands.report.policy.charges import ContainerDevice, UsageIntegrals
from vgpu_kubectl.commands.report.policy.queries import Windows
from vgpu_kubectl.commands.report.prometheus import Labels, Prometheus

UNLABELED = "(none)"  # neither is a valid label value
UNLISTED = "(unknown)"

_NAMES_PER_QUERY = 10  # a query repeats them, and proxies limit a URL to 8 KiB

_Pod = tuple[str, str]
_Sum = tuple[Labels, str, float]  # the labels of a holder, a field of `UsageIntegrals`, and a sum of windows


def read_holders(server: Prometheus, windows: Windows, label: str) -> dict[ContainerDevice, UsageIntegrals]:
    """Returns each holder's reading. `label` is the pod label that names the rows, or "" for the namespace."""
    sums = [
        (labels, name, value)
        for name, expression in windows.holders().items()
        for labels, value in server.query(*windows.total(expression))
    ]
    grouped = _by_label(server, windows, label, sums) if label else ((entry, _pod(entry[0])[0]) for entry in sums)
    fields: defaultdict[ContainerDevice, defaultdict[str, float]] = defaultdict(lambda: defaultdict(float))
    for (labels, name, value), group in grouped:
        holder = ContainerDevice._make([*(labels.get(key, "") for key in ContainerDevice._fields[:-1]), group])
        fields[holder][name] += value * windows.grid.window_s
    return {holder: UsageIntegrals(**values) for holder, values in fields.items()}


def read_windows(server: Prometheus, windows: Windows, expression: str) -> list[tuple[Labels, list[tuple[int, str]]]]:
    """Returns the value of each window, at its end plus `windows.shift_s`."""
    (start, end), window_s = windows.grid
    return server.query_range(expression, start=start + window_s + windows.shift_s, end=end + windows.shift_s, step=window_s)


def _by_label(server: Prometheus, windows: Windows, label: str, sums: list[_Sum]) -> Iterator[tuple[_Sum, str]]:
    """Yields each sum with its pod's label value. A join in PromQL would load the labels of all pods for each window."""
    pods = {_pod(labels) for labels, _, _ in sums}
    values: defaultdict[_Pod, set[str]] = defaultdict(set)
    for namespaces in _batches({namespace for namespace, _ in pods}):
        for labels, _ in server.query(*queries.pod_labels(label, namespaces, windows.grid.span)):
            values[_pod(labels)].add(labels.get(queries.label_name(label), UNLABELED))
    changed = {pod: min(values[pod]) for pod in pods if len(values[pod]) > 1}
    yield from ((entry, min(values[_pod(entry[0])], default=UNLISTED)) for entry in sums if _pod(entry[0]) not in changed)
    for names in _batches({name for _, name in changed}):
        yield from _by_changing_label(server, windows, label, names, changed)


def _by_changing_label(
    server: Prometheus, windows: Windows, label: str, names: list[str], defaults: dict[_Pod, str]
) -> Iterator[tuple[_Sum, str]]:
    """Groups the sums of pods that were relabeled, or recreated with the same name. Each window gets the value seen last."""
    matcher = queries.one_of("pod", names)
    seen: defaultdict[_Pod, list[tuple[int, float, str]]] = defaultdict(list)
    for labels, points in read_windows(server, windows, windows.label_times(label, matcher)):
        seen[_pod(labels)] += [(at, float(sampled), labels.get(queries.label_name(label), UNLABELED)) for at, sampled in points]
    timelines = {pod: sorted(seen[pod]) or [(0, 0, default)] for pod, default in defaults.items()}
    for name, expression in windows.holders(matcher).items():
        for labels, points in read_windows(server, windows, expression):
            if timeline := timelines.get(_pod(labels)):
                for at, value in points:
                    latest = max(bisect_right(timeline, at, key=lambda sample: sample[0]) - 1, 0)
                    yield (labels, name, float(value)), timeline[latest][2]


def _pod(labels: Labels) -> _Pod:
    return labels.get("namespace", ""), labels.get("pod", "")


def _batches(names: Collection[str]) -> list[list[str]]:
    ordered = sorted(names)
    return [ordered[at : at + _NAMES_PER_QUERY] for at in range(0, len(ordered), _NAMES_PER_QUERY)]
