"""Accounts for the time for which each node is tainted, so that no series of pods can keep a node closed.

A node's debt grows by a second for each second with the taint, and shrinks by a second for each second without it. So a node that
was tainted for 200 s owes 200 s, and 80 s later it owes 120 s. With a limit on the debt, it is open half of the time.

The debt is kept for each priority, and counts only the taints for that priority or a higher one. So the preemptions of lower
priorities never delay a pod.
"""

import math
from dataclasses import dataclass, field


@dataclass(slots=True)
class _Account:
    charged_s: float = -math.inf  # until when the taints are counted
    priority: int = 0  # of the last charge
    rested_s: dict[int, float] = field(default_factory=dict)  # by priority, when the debt will be 0


class ClosedTime:
    """The accounts of the nodes that have a debt."""

    def __init__(self) -> None:
        self._accounts: dict[str, _Account] = {}

    def debt_s(self, node: str, priority: int, now_s: float) -> float:
        """Returns for how long the node must be open to make up for the taints of at least this priority."""
        account = self._accounts.get(node)
        return max(_rested_s(account, priority) - now_s, 0.0) if account else 0.0

    def charge(self, node: str, priority: int | None, *, since_s: float, now_s: float) -> None:
        """Counts the part of a taint's time that is not yet counted. Without a priority, that of the last charge applies."""
        account = self._accounts.setdefault(node, _Account())
        if priority is not None:
            account.priority = priority
        begin_s = min(max(account.charged_s, since_s), now_s)
        account.charged_s = now_s
        account.rested_s[account.priority] = _rested_s(account, account.priority)
        for level, rested_s in account.rested_s.items():
            if level <= account.priority:
                account.rested_s[level] = max(rested_s, begin_s) + 2 * (now_s - begin_s)

    def forget_rested(self, now_s: float) -> None:
        """Forgets the nodes without a debt."""
        self._accounts = {node: account for node, account in self._accounts.items() if max(account.rested_s.values()) > now_s}


def _rested_s(account: _Account, priority: int) -> float:
    return max((rested_s for level, rested_s in account.rested_s.items() if level >= priority), default=-math.inf)
