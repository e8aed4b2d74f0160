"""Rules for the library's source."""

import re
from collections import defaultdict
from graphlib import TopologicalSorter
from pathlib import Path

SOURCE = Path(__file__).parents[2] / "library/src"
FILES = sorted(SOURCE.glob("*/*.[ch]"))


def test_no_file_is_part_of_an_include_cycle():
    """A header and its source file count as one. -Wmissing-prototypes makes every call between files need an include."""
    order = TopologicalSorter()
    for path in FILES:
        own = str(path.relative_to(SOURCE).with_suffix(""))
        order.add(own, *set(re.findall(r'(?m)^#include "(.*)\.h"', path.read_text())) - {own})

    assert "share/ledger" in order.static_order()  # raises CycleError with the files of a cycle


def test_no_file_has_more_than_400_lines():
    assert [path.name for path in FILES if len(path.read_text().splitlines()) > 400] == []


def test_the_accounting_of_usage_depends_on_no_hook():
    """Folders depend on each other through the includes of any of their files."""
    includes = defaultdict(set)
    for path in FILES:
        includes[path.parent.name] |= set(re.findall(r'(?m)^#include "(\w+)/', path.read_text()))
    reached = {"usage"}
    while further := set().union(*(includes[folder] for folder in reached)) - reached:
        reached |= further

    assert reached == {"usage", "driver", "registry", "share", "system"}
