"""CEL selectors as the scheduler evaluates them, on a device as dra-plugin describes it."""

import pytest

from vgpu_kube.cel.matching import Unknown, evaluate, matches, read_device
from vgpu_kube.requests.hardware import read_slice
from vgpu_testkit.webhook.slices import gpu, slice_of

_OURS = "device.attributes['manager.nvidia.com']"
_MEMORY = "device.capacity['manager.nvidia.com'].memory"
_LIST = str([1] * 30)
_SHARE, _WHOLE = read_slice(slice_of("node-a", gpu(3))).devices


@pytest.mark.parametrize(
    ("selector", "expected"),
    [
        ("device.driver == 'manager.nvidia.com' && device.allowMultipleAllocations", True),
        (f"{_OURS}.type == 'gpu'", False),
        (f"{_OURS}.productName in ['NVIDIA A100', 'NVIDIA H100 80GB HBM3']", True),
        (f"['A100', 'H100'].exists(model, {_OURS}.productName.contains(model))", True),
        (f"{_OURS}.productName.lowerAscii().matches('h[12]00')", True),
        (f"has({_OURS}.productName) && !has({_OURS}.profile)", True),
        (f"cel.bind(gpu, {_OURS}, gpu.minor > 2 && gpu.coreRatio == 100)", True),
        (f"{_OURS}.?profile.orValue('none') == 'none'", True),
        (f"{_MEMORY}.compareTo(quantity('10Gi')) >= 0", True),
        (f"{_MEMORY}.isLessThan(quantity('79.1Gi'))", False),
        (f"{_MEMORY} == quantity('81079Mi')", True),
        (f"{_OURS}.driverVersion.isGreaterThan(semver('550.100.0'))", False),
        (f"{_OURS}.driverVersion.compareTo(semver('550.90.7')) == 0", True),
        (f"{_OURS}.driverVersion.major() == 550", True),
        ("device.attributes['resource.kubernetes.io'].numaNode == 0", True),
        (f"{_OURS}.type.includes('vgpu')", True),
        (f"{_OURS}.productName.includes('H100')", False),  # it compares whole values
        (f"{_OURS}.minor.includes(3) && {_OURS}.driverVersion.includes(semver('550.90.7'))", True),
        (f"[1, 3].includes({_OURS}.minor) && !['a'].includes('b') && true.includes(true)", True),
        ("[dyn(true), dyn('1')].includes(1)", False),
        (f"{_MEMORY}.asInteger() == 85017493504 && {_MEMORY}.isInteger()", True),
        (f"{_MEMORY}.asInteger() < quantity('80G').asInteger()", False),
        (f"{_MEMORY}.asApproximateFloat() > quantity('79.1Gi').asApproximateFloat()", True),
        (f"{_OURS}.driverVersion.compareTo(semver('550.90', true)) == 1", True),
        ("semver('v01.00', true) == semver('1.0.0') && semver('8', true) == semver('8.0.0', false)", True),
    ],
)
def test_a_selector_says_what_the_scheduler_would_say(selector: str, expected: bool) -> None:
    assert matches([selector], _SHARE.known) is expected


@pytest.mark.parametrize(
    "selector",
    [
        pytest.param(f"{_OURS}.uuid == 'gpu-1'", id="what only one GPU has"),
        pytest.param("ip('10.0.0.1').family() == 4", id="a function of Kubernetes that GPUs do not need"),
        pytest.param("device.driver ==", id="no expression"),
        pytest.param(f"{_OURS}.minor", id="no answer to a yes-or-no question"),
        pytest.param(f"{_LIST}.all(a, {_LIST}.all(b, {_LIST}.all(c, a + b + c > 0)))", id="27000 steps"),
        pytest.param(f"{_LIST}.all(a, 'a'.matches('((a{{30}}){{30}})'))", id="a large pattern again and again"),
        pytest.param(f"{_OURS}.driverVersion.isLessThan(semver('next'))", id="a malformed version"),
        pytest.param("semver('8.0', false).major() == 8", id="a short version that is not normalized"),
        pytest.param("semver('8.0.0-rc', true).major() == 8", id="a pre-release"),
        pytest.param("quantity('1.5Gi').asInteger() > 0", id="a whole number that Kubernetes does not convert"),
        pytest.param("quantity('1000m').isInteger()", id="a whole number of thousandths"),
        pytest.param("quantity('100Ti').asInteger() > 0", id="a quantity with too many digits"),
        pytest.param(f"{[0] * 48 + [1]}.includes(1)", id="a list that is too long for includes"),
    ],
)
def test_what_cannot_be_said_is_not_known(selector: str) -> None:
    assert matches([selector], _SHARE.known) is None


@pytest.mark.parametrize(
    ("selector", "reason"),
    [
        (f"{_OURS}.productName.find('H[0-9]+') == 'H100'", "its use of `find` is not supported"),
        ("sets.contains([1], [1])", "its use of `sets` is not supported"),
        ("quantity('1.5Gi').isInteger()", "`asInteger` and `isInteger` are supported only beside whole quantities, such as 8Gi"),
    ],
)
def test_reason_names_what_is_not_supported(selector: str, reason: str) -> None:
    assert evaluate([selector], _SHARE.known) == Unknown(reason)


def test_includes_searches_a_list_attribute() -> None:
    device = read_device("nic", {"attributes": {"modes": {"strings": ["a", "b"]}, "firmware": {"versions": ["1.2.3"]}}})
    conditions = ("modes.includes('b')", "modes.includes('c')", "firmware.includes(semver('1.2.3'))")

    assert [evaluate([f"device.attributes['nic'].{condition}"], device) for condition in conditions] == [True, False, True]


def test_what_is_known_counts_beside_what_is_not() -> None:
    unknown = f"{_OURS}.uuid == 'gpu-1'"

    assert matches([f"{unknown} && {_OURS}.type == 'gpu'"], _SHARE.known) is False
    assert matches([f"{unknown} || {_OURS}.type == 'vgpu'"], _SHARE.known) is True
    assert matches([unknown, f"{_OURS}.type == 'gpu'"], _SHARE.known) is False
    assert matches([unknown, f"{_OURS}.type == 'vgpu'"], _SHARE.known) is None


def test_comparisons_are_exact() -> None:
    equal = "quantity('81079Mi')"

    assert matches([f"{_MEMORY}.isLessThan({equal}) || {_MEMORY}.isGreaterThan({equal})"], _SHARE.known) is False
    assert matches([f"{_MEMORY}.compareTo(quantity('100Gi')) == -1"], _SHARE.known) is True
    assert matches([f"{_OURS}.driverVersion.minor() == 90 && {_OURS}.driverVersion.patch() == 7"], _SHARE.known) is True


def test_share_and_whole_gpu_are_distinguished_by_a_selector() -> None:
    selector = f"device.allowMultipleAllocations && device.driver != '' && {_MEMORY} == quantity('81079Mi')"
    on_numa_node = "device.attributes['resource.kubernetes.io'].numaNode == 0"

    assert [matches([selector, on_numa_node], device.known) for device in read_slice(slice_of("a", gpu(7))).devices] == [
        True,
        False,
    ]


def test_two_nested_loops_are_not_evaluated() -> None:
    assert matches(["[1].all(a, [1].all(b, a == b))"], _SHARE.known) is None
