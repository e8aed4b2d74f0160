"""The report's PromQL.

A value is the mean of a window: the sum of the raw samples, divided by the number of scrapes of the node's monitor. A scrape
that lacks the series thus counts as 0, and neither the scrape interval nor Prometheus's lookback matters. Duplicate series, from
a restarted monitor or a second Prometheus, raise both numbers alike.
"""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass

from vgpu_kubectl.commands.report.policy.spans import Grid, Span

HEARTBEATS = ("vgpu_monitor_source_up", "vgpu_gpu_memory_bytes", "vgpu_container_memory_limit_bytes")
"""Metrics that show a scrape of a monitor, best first. Relabeling may have dropped some."""

_NODE = "cluster, node"  # a store for several clusters can have a node name twice
_DEVICE = f"{_NODE}, uuid, device, claim"
_HOLDER = f"{_DEVICE}, namespace, pod, container"
_EXCLUSIVE = 'device=~"(?i)(gpu|mig)-.*"'  # whole GPUs and MIG devices, by their names in ResourceSlices or their UUIDs
_MEMORY_LIMIT, _MEMORY_USED = "vgpu_container_memory_limit_bytes", "vgpu_container_memory_used_bytes"
_COMPUTE_LIMIT, _COMPUTE_USED = "vgpu_container_compute_limit_percent", "vgpu_container_compute_used_percent"
_PRESENCE = ("vgpu_container_at_limit_seconds_total", _MEMORY_LIMIT, _MEMORY_USED)
_LABEL_MARGIN_S = 600  # kube-state-metrics is scraped at other moments than the monitor


@dataclass(frozen=True, slots=True, kw_only=True)
class Windows:
    """Expressions with one value for each window of a grid.

    Prometheus evaluates a subquery at multiples of its step. So all queries run `shift_s` late, and look back by as much.
    """

    grid: Grid
    heartbeat: str

    @property
    def shift_s(self) -> int:
        return -self.grid.span.start % self.grid.window_s

    def total(self, expression: str) -> tuple[str, int]:
        """Returns the query for the sum of all windows, and its time. The extra second excludes the window before the first."""
        span, window_s = self.grid
        return f"sum_over_time(({expression})[{span.length_s}s:{window_s}s])", span.end + self.shift_s + 1

    def holders(self, pods: str = "") -> dict[str, str]:
        """Returns the expressions per container and device, by their field in `UsageIntegrals`.

        `pods` is a matcher that limits the pods.
        """
        sharers = f"clamp_min(sum by ({_DEVICE}) ({self._mean(self._presence(_EXCLUSIVE))}), 1)"
        exclusive = self._mean(self._presence(", ".join(filter(None, (_EXCLUSIVE, pods)))))
        memory, compute = (self._mean(self._of_holders("sum", metric, pods)) for metric in (_MEMORY_LIMIT, _COMPUTE_LIMIT))
        return {
            "held_s": self._mean(self._presence(pods)),
            "owned_s": f"{exclusive} / on ({_DEVICE}) group_left () {sharers}",
            "admin_s": self._mean(self._of_holders("count", "vgpu_container_admin_access", pods)),
            "memory_limit": memory,
            "compute_limit": compute,
            "memory_excess_s": f"({memory}) / on (uuid) group_left () ({self._sizes()} > 0) - {compute} / 100 > 0",
            "memory_used": self._mean(self._of_holders("sum", _MEMORY_USED, pods)),
            "compute_used": self._mean(self._of_holders("sum", _COMPUTE_USED, pods)),
            "memory_known_s": self._mean(self._of_holders("count", _MEMORY_USED, pods)),
            "compute_known_s": self._mean(self._of_holders("count", _COMPUTE_USED, pods)),
        }

    def given_memory(self) -> str:
        """Returns the expression for each GPU's allocated memory. While the monitor lacks it, the containers' limits stand in."""
        given = f"avg by (uuid) ({self._over('avg', 'vgpu_gpu_memory_given_bytes')})"
        limits = f"sum by (uuid) ({self._mean(self._of_holders('sum', _MEMORY_LIMIT, ''))})"
        return f"{given} or {limits} or {self._sizes()} * max by (uuid) ({self._mean(self._presence(_EXCLUSIVE))})"

    def monitors(self) -> str:
        return f"count by (node) ({self._over('count', self.heartbeat)})"

    def unanswered_targets(self) -> str:
        """Returns the expression for the nodes that had one of our pods as a scrape target, but no data from the monitor."""
        targets = self._over("count", 'up{job="vgpu-manager", container!="webhook", node!=""}')
        return f"count by (node) ({targets}) unless {self.monitors()}"

    def failed_sources(self, sources: Iterable[str]) -> str:
        selector = f"vgpu_monitor_source_up{{{one_of('source', sources)}}}"
        return f"min by (node, source) ({self._over('min', selector)}) == 0"

    def any_target(self) -> str:
        return f"count(last_over_time(up[{max(self.grid.window_s, 300)}s] offset {self._offset}))"

    def label_times(self, key: str, pods: str) -> str:
        """Returns the expression for when each value of the pods' label was last seen."""
        return f"max by (namespace, pod, {label_name(key)}) (timestamp(kube_pod_labels{{{pods}}} offset {self._offset}))"

    @property
    def _offset(self) -> str:
        return f"{self.shift_s * 1000 + 1}ms"  # a sample at the very end of a window belongs to the next one

    def _over(self, function: str, selector: str) -> str:
        return f"{function}_over_time({selector}[{self.grid.window_s}s] offset {self._offset})"

    def _of_holders(self, function: str, metric: str, matchers: str) -> str:
        return f"sum by ({_HOLDER}) ({self._over(function, f'{metric}{{{matchers}}}')})"

    def _presence(self, matchers: str) -> str:
        return f"({' or '.join(self._of_holders('count', metric, matchers) for metric in _PRESENCE)})"

    def _sizes(self) -> str:
        return f"max by (uuid) ({self._over('max', 'vgpu_gpu_memory_bytes')})"

    def _scrapes(self) -> str:
        series = _HOLDER if self.heartbeat == _MEMORY_LIMIT else f"{_NODE}, source, uuid"
        return f"max by ({_NODE}) (sum by ({series}) ({self._over('count', self.heartbeat)}))"

    def _mean(self, samples: str) -> str:
        return f"{samples} / on ({_NODE}) group_left () {self._scrapes()}"


def series_count(span: Span) -> str:
    """Returns the query that counts the containers' series. Without honor_labels, the result has `exported_namespace`.

    Evaluate it at the end of the span, like the next two.
    """
    present = " or ".join(f"count_over_time({metric}[{span.length_s}s])" for metric in _PRESENCE)
    return f"count by (exported_namespace) ({present})"


def is_present(metric: str, span: Span) -> str:
    return f"count(count_over_time({metric}[{span.length_s}s] offset 1ms))"


def gpu_sizes(span: Span) -> str:
    return f"max by (uuid) (max_over_time(vgpu_gpu_memory_bytes[{span.length_s + 1}s]))"


def pod_labels(key: str, namespaces: Iterable[str], span: Span) -> tuple[str, int]:
    """Returns the query for all values that the pods' label had around the span, and its time."""
    selector = f"kube_pod_labels{{{one_of('namespace', namespaces)}}}[{span.length_s + 2 * _LABEL_MARGIN_S}s]"
    return f"count by (namespace, pod, {label_name(key)}) (last_over_time({selector}))", span.end + _LABEL_MARGIN_S


def label_name(key: str) -> str:
    """Returns the name of a Kubernetes label in `kube_pod_labels`.

    Source: kube-state-metrics internal/store/utils.go, labelName.
    """
    return "label_" + re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", re.sub(r"\W", "_", key, flags=re.ASCII)).lower()


def one_of(label: str, values: Iterable[str]) -> str:
    """Returns a matcher for exactly these values."""
    pattern = "|".join(re.sub(r"[\\.+*?()|\[\]{}^$]", r"\\\g<0>", value) for value in values)
    return f"{label}=~{json.dumps(pattern, ensure_ascii=False)}"
