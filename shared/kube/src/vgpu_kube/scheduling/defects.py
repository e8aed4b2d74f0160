"""The defects of kube-scheduler's DRA allocator that our claims can hit, by Kubernetes version. Pure.

tests/schedulers shows each of them in the real allocator.

Source: k8s.io/dynamic-resource-allocation, structured/internal: `allocateDevice` and `distinctAttributeConstraint`.

Two more cannot be avoided by a claim's form. After a failed PreBind, 1.37 can allocate one device to two claims
(kubernetes#143450); dra-plugin then prepares only the first. By its source, the scheduler before 1.36.4 confuses the shared
counters of two drivers that one pod uses.
"""

import re
from enum import Enum, auto

from vgpu_state import driver

Release = tuple[int, int, int]

PAGE = "docs/reference/compatibility.md#scheduler-defects"
LEAKING_RELEASE = (1, 36, 2)
LEAK_REMEDY = "upgrade Kubernetes to 1.36.3 or newer"


class SchedulerDefect(Enum):
    CRASHES = auto()
    """With DRAConsumableCapacity, the allocator reads device N of a slice for device N of a request, even past its end."""
    REPEATS_GPUS = auto()
    """distinctAttribute compares a device only with the last one of each request."""
    LEAKS_COUNTERS = auto()
    """A device that it has tried keeps its counters for the rest of the search. Older releases get no counters from us."""


def parse_release(version: str) -> Release | None:
    """The numbers of a version such as "v1.37.2-gke.1". None if it is not a version."""
    numbers = re.match(r"v?(\d+)\.(\d+)\.(\d+)", version)
    return (int(numbers[1]), int(numbers[2]), int(numbers[3])) if numbers else None


def leaks_at(attribute: str, *, is_distinct: bool) -> bool:
    """Whether a constraint can cause LEAKS_COUNTERS. A request never tries one GPU twice, so distinct UUIDs reject nothing."""
    return not (is_distinct and attribute == f"{driver.NAME}/uuid")


def defects_of(release: Release) -> frozenset[SchedulerDefect]:
    applies = {
        SchedulerDefect.CRASHES: release < (1, 35, 0),
        SchedulerDefect.REPEATS_GPUS: release < (1, 36, 0),
        SchedulerDefect.LEAKS_COUNTERS: release == LEAKING_RELEASE,
    }
    return frozenset(defect for defect in SchedulerDefect if applies[defect])
