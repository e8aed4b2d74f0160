"""What follows from an XID: by NVIDIA's catalogue, and by the rules of the operator."""

import pytest

from vgpu_gpus.xid_catalogue import REMEDIES, Remedy
from vgpu_gpus.xids import XidClass, XidList, XidRules, parse_xids

NEEDS_RESET, CRITICAL, BENIGN = XidClass.NEEDS_RESET, XidClass.CRITICAL, XidClass.BENIGN
CONTAINED, IGNORED, DISABLED = XidClass.CONTAINED, XidClass.IGNORED, XidClass.DISABLED


@pytest.mark.parametrize("code", [13, 31, 43, 45, 68, 8, 32, 39, 63, 69, 92, 105, 121, 135, 154, 161])
def test_xid_that_needs_no_action_or_an_application_restart_is_benign(code: int) -> None:
    assert XidRules().classify(code) is BENIGN


@pytest.mark.parametrize("code", [46, 62, 64, 79, 95, 109, 110, 119, 120, 140, 143, 158])
def test_xid_whose_remedy_is_a_reset_or_more_needs_a_reset(code: int) -> None:
    assert XidRules().classify(code) is NEEDS_RESET


@pytest.mark.parametrize("code", [0, 1, 74, 144, 150, 168, 173, 999])
def test_xid_without_a_known_remedy_blocks_new_work_for_a_while(code: int) -> None:
    assert XidRules().classify(code) is CRITICAL


def test_memory_error_xids_are_distinguished_from_containment_xids() -> None:
    assert [XidRules().classify(code) for code in (48, 171, 94, 95)] == [XidClass.MEMORY, XidClass.MEMORY, CONTAINED, NEEDS_RESET]


def test_the_catalogue_has_each_xid_once_as_nvidia_lists_it() -> None:
    counts = {remedy: sum(1 for found in REMEDIES.values() if found is remedy) for remedy in Remedy}

    # 21 that are to be ignored, with 45 and 154; 48 for the application; 14 for a reset.
    assert counts == {Remedy.NOTHING: 23, Remedy.RESTART_APPLICATION: 48, Remedy.RESET_GPU: 14, Remedy.REPAIR: 3}


@pytest.mark.parametrize(
    ("enabled", "disabled", "ignored", "of_79", "of_31", "of_94"),
    [
        ("", "", "", NEEDS_RESET, BENIGN, CONTAINED),
        ("", "", "94", NEEDS_RESET, BENIGN, IGNORED),
        ("", "", "79", IGNORED, BENIGN, CONTAINED),
        ("", "94", "94", NEEDS_RESET, BENIGN, DISABLED),
        ("", "all", "", DISABLED, DISABLED, DISABLED),
        ("", "94,xids", "", DISABLED, DISABLED, DISABLED),
        ("31", "", "", NEEDS_RESET, CRITICAL, CONTAINED),
        ("all", "", "94", NEEDS_RESET, CRITICAL, CRITICAL),
        ("all", "all", "", NEEDS_RESET, CRITICAL, CRITICAL),
        ("79", "all", "", NEEDS_RESET, DISABLED, DISABLED),
        ("94", "94", "94", NEEDS_RESET, BENIGN, CRITICAL),
    ],
)
def test_enabled_wins_over_disabled_and_the_catalogue_comes_last(
    enabled: str, disabled: str, ignored: str, of_79: XidClass, of_31: XidClass, of_94: XidClass
) -> None:
    rules = XidRules(enabled=parse_xids(enabled), disabled=parse_xids(disabled), ignored=parse_xids(ignored).codes)

    assert (rules.classify(79), rules.classify(31), rules.classify(94)) == (of_79, of_31, of_94)


@pytest.mark.parametrize(
    ("text", "parsed"),
    [
        ("", XidList()),
        (" , ,", XidList()),
        ("79, 94 ,79", XidList(codes=frozenset({79, 94}))),
        ("ALL", XidList(is_everything=True)),
        ("79,Xids,x", XidList(is_everything=True)),
        ("79,x,-1,1.5", XidList(codes=frozenset({79}), malformed=("x", "-1", "1.5"))),
        ("18446744073709551615", XidList(codes=frozenset({18446744073709551615}))),
        ("18446744073709551616", XidList(malformed=("18446744073709551616",))),
        ("٧٩", XidList(malformed=("٧٩",))),
    ],
)
def test_list_of_xids_is_read_as_the_device_plugin_reads_it(text: str, parsed: XidList) -> None:
    assert parse_xids(text) == parsed


@pytest.mark.parametrize(
    ("enabled", "disabled", "at_anything", "beyond"),
    [
        ("", "", True, True),
        ("", "94", True, True),
        ("", "all", False, False),
        ("79", "all", True, False),
        ("all", "all", True, True),
    ],
)
def test_disabled_checks_determine_what_is_monitored(enabled: str, disabled: str, at_anything: bool, beyond: bool) -> None:
    rules = XidRules(enabled=parse_xids(enabled), disabled=parse_xids(disabled))

    assert (rules.checks_anything, rules.checks_beyond_xids) == (at_anything, beyond)
