"""The translation of selectors that were written for NVIDIA's DRA driver."""

import pytest

from vgpu_kube.cel import matching
from vgpu_kube.requests.nvidia import addresses_nvidia, translate_selector

_THEIRS, _OURS = "gpu.nvidia.com", "manager.nvidia.com"
_DEVICE = {
    "attributes": {"brand": {"string": "Nvidia"}, "note": {"string": _THEIRS}},
    "capacity": {"memory": {"value": "40Gi"}},
}


# `@` is where the driver's name must be replaced.
@pytest.mark.parametrize(
    "pattern",
    [
        "device.attributes['@'].brand == 'Nvidia'",
        'device.capacity["@"].memory.isGreaterThan(quantity("10Gi"))',
        "has(device.attributes['@'].brand) && !has(device.attributes['@'].profile)",
        "device . attributes [\n  '''@''' // the driver's domain\n]['brand'] == 'Nvidia'",
        "device.attributes[r'@'].brand == 'Nvidia'",
        "device.?attributes[?'@'].?brand.orValue('') == 'Nvidia'",
        "cel.bind(gpu, device.attributes['@'], gpu.brand == 'Nvidia')",
        "device.driver == '@'",
        "!(device.driver != '@')",
        "'@' == device.driver",
        "true && '@' == device.driver && true",
        "device.driver in ['example.com', '@']",
        "'@' in device.attributes && '@' in device.capacity",
        "device.attributes['@'].note == 'gpu.nvidia.com'",
        "'gpu.nvidia.com' == device.attributes['@'].note",
        "device.attributes['@'].brand != \"device.attributes['gpu.nvidia.com']\"",
        "device.attributes['@'].brand != 'it\\'s' && device.driver == '@'",
        "r'\\d' != 'é' && device.driver == '@'",
        "device.driver == '@' // was device.attributes['gpu.nvidia.com']",
        "!('compute-domain.nvidia.com' in device.attributes) && device.driver != 'vfio.gpu.nvidia.com' && device.driver == '@'",
    ],
)
def test_translation_matches_our_device_as_the_original_matches_nvidias(pattern: str) -> None:
    written = pattern.replace("@", _THEIRS)

    translated = translate_selector(written)

    assert translated == pattern.replace("@", _OURS)
    assert matching.evaluate([written], matching.read_device(_THEIRS, _DEVICE)) is True
    assert matching.evaluate([translated], matching.read_device(_OURS, _DEVICE)) is True
    assert (addresses_nvidia(written), addresses_nvidia(translated)) == (True, False)
    assert translate_selector(translated) == translated


@pytest.mark.parametrize(
    ("written", "translated"),
    [
        ("d.uuid == 'GPU-5e5a3bb1-7d0c'", "d.uuid == 'gpu-5e5a3bb1-7d0c'"),
        ("d.parentUUID in ['GPU-0a', \"GPU-1b\"]", "d.parentUUID in ['gpu-0a', \"gpu-1b\"]"),
        ("d['uuid'].matches('^MIG-4')", "d['uuid'].matches('^mig-4')"),
        ("d.uuid.startsWith('GPU-')", "d.uuid.startsWith('gpu-')"),
    ],
)
def test_uuids_get_this_drivers_spelling(written: str, translated: str) -> None:
    assert translate_selector(written) == translated


@pytest.mark.parametrize(
    "selector",
    [
        "d.uuid.upperAscii() == 'GPU-5E5A'",
        "d.productName == 'GPU-5e5a'",
        "device.driver == 'gpu.nvidia.com' ? device.attributes['gpu.nvidia.com'].a : device.attributes['manager.nvidia.com'].b",
        "'gpu.nvidia.com' in device.attributes[device.driver].list",
        "device.driver == 'gpu.nvidia.com' + '.example'",
        "device.attributes[b'gpu.nvidia.com']",
        '\'unterminated device.attributes["gpu.nvidia.com"] \\',
        "",
    ],
)
def test_other_selectors_stay_as_they_are(selector: str) -> None:
    assert translate_selector(selector) == selector
