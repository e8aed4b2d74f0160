"""What an expression of Prometheus names: metrics and labels that must exist. Asks no server.

A misspelt metric or label is no error for Prometheus: the answer is empty, and an alert never fires.
"""

import re
from collections.abc import Iterator, Mapping, Set

import promql_parser as promql

Known = Mapping[str, Set[str]]
"""The labels of each metric that there is, by its name."""

_MADE_BY = {"label_replace": 1, "label_join": 1}  # functions that make a label, and the argument that names it


def unknown(expression: str, known: Known) -> list[str]:
    """The metrics and labels of the expression that are not there, such as ["vgpu_x", "vgpu_ready{nod}"].

    Raises:
        ValueError: it is no expression.
    """
    nodes: list[promql.Expr] = []
    promql.walk(promql.parse(expression), nodes.append)
    selectors = [node for node in nodes if isinstance(node, promql.VectorSelector)]
    found = [fault for selector in selectors for fault in _unknown_in(selector, known)]
    labels = {label for selector in selectors for name in _names(selector, known) for label in known[name]} | set(_made(nodes))
    return found + [label for node in nodes for label in _named_by(node) if label not in labels]


def _unknown_in(selector: promql.VectorSelector, known: Known) -> list[str]:
    names = _names(selector, known)
    if not names:
        return [selector.name or str(selector)]
    matchers = [matcher.name for matcher in selector.matchers.matchers]
    return [f"{selector.name}{{{label}}}" for label in matchers if not any(label in known[name] for name in names)]


def _names(selector: promql.VectorSelector, known: Known) -> list[str]:
    """The metrics that the selector chooses by its name, or by a pattern such as {__name__=~"vgpu_gpu_.+"}."""
    patterns = [re.escape(selector.name)] if selector.name else []
    patterns += [matcher.value for matcher in selector.matchers.matchers if matcher.name == "__name__"]
    return [name for name in known if any(re.fullmatch(pattern, name) for pattern in patterns)]


def _made(nodes: list[promql.Expr]) -> Iterator[str]:
    for node in nodes:
        if isinstance(node, promql.Call) and node.func.name in _MADE_BY:
            yield node.args[_MADE_BY[node.func.name]].val


def _named_by(node: promql.Expr) -> list[str]:
    """The labels by which the node groups or matches."""
    if isinstance(node, promql.AggregateExpr) and node.modifier is not None:
        return node.modifier.labels
    if isinstance(node, promql.BinaryExpr) and node.modifier is not None:
        matching = node.modifier.matching
        return [*(matching.labels if matching else ()), *(node.modifier.group_labels or ())]
    return []
