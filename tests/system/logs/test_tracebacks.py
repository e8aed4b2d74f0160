"""A traceback of a service fails the test during which it was logged, unless that test expects it."""

import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

from vgpu_testkit.messages import Mentions


def test_traceback_fails_the_test_that_caused_it_and_no_other(tmp_path: Path) -> None:
    results, module = tmp_path / "results.xml", Path(__file__).with_name("failing_services.py")

    done = subprocess.run(
        [sys.executable, "-m", "pytest", module, f"--junitxml={results}", "-p", "no:cacheprovider"],
        capture_output=True,
        text=True,
        check=False,
    )

    cases = ElementTree.parse(results).iter("testcase")
    bug = Mentions("dra-plugin logged:", "prepare failed", "dra_service.py", "ZeroDivisionError: division by zero")
    crash = Mentions("monitor logged:", "Traceback (most recent call last):", "KeyError: 'at the start'")
    assert {case.get("name"): [(element.tag, element.text) for element in case] for case in cases} == {
        "test_unmarked": [("failure", bug)],
        "test_marked": [],
        "test_marked_for_another": [("failure", bug)],
        "test_setup": [("error", crash)],
        "test_teardown": [("error", crash)],
        "test_review": [("failure", Mentions("webhook logged:", "a failed review of pods"))],
        "test_without_a_bug": [],
    }, done.stdout
    assert done.returncode == 1
