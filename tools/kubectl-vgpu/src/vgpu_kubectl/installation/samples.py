"""Parses a service's metrics from Prometheus' text format. Pure.

A node is not trusted, and its labels appear in messages and suggested commands. So only plain names count as label values.
"""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

_NAME = re.compile(r"[\w.+/-]{1,253}", re.ASCII)
_MAX_LINE_BYTES = 2000
_MAX_VALUE = 1 << 63


class Sample(NamedTuple):
    """One series with its value, which is finite and not negative."""

    labels: Mapping[str, str]
    value: float


def parse_samples(metrics: bytes, *names: str) -> dict[str, list[Sample]]:
    """Returns the samples of each of these metrics. It omits malformed lines, and labels whose value is no plain name.

    It parses only the lines of these metrics, because a whole page takes five times as long.
    """
    samples: dict[str, list[Sample]] = {name: [] for name in names}
    starts = tuple(f"{name}{separator}".encode() for name in names for separator in "{ ")
    for line in metrics.split(b"\n"):
        if line.startswith(starts) and len(line) <= _MAX_LINE_BYTES:
            for name, sample in _parse_line(line):
                samples.get(name, []).append(sample)
    return samples


def true_labels(samples: Iterable[Sample], label: str) -> list[str]:
    """Returns this label of each sample whose value is 1."""
    return [sample.labels[label] for sample in samples if sample.value == 1 and label in sample.labels]


def _parse_line(line: bytes) -> list[tuple[str, Sample]]:
    from prometheus_client.parser import text_string_to_metric_families  # its package also loads an HTTP server and a client

    try:
        families = list(text_string_to_metric_families(line.decode()))
    except ValueError, IndexError, OverflowError:
        return []
    return [
        (sample.name, Sample({key: text for key, text in sample.labels.items() if _NAME.fullmatch(text)}, sample.value))
        for family in families
        for sample in family.samples
        if 0 <= sample.value < _MAX_VALUE
    ]
