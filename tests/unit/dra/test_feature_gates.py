"""Which features are on: upstream's names, Kubernetes' form, and every fault of what was requested in one message."""

import pytest

from vgpu_daemon.run import BadUsage
from vgpu_dra.config import parse_config
from vgpu_dra.feature_gates import FeatureGates, Gate, parse_feature_gates
from vgpu_state.errors import MalformedInput


def test_without_the_option_upstreams_gates_are_at_their_defaults_but_nri_and_client_mode_are_on() -> None:
    assert parse_feature_gates("").states() == {
        "VGPUSupport": True,
        "NRISupport": True,
        "DevicePluginClientMode": True,
        "NVMLDeviceHealthCheck": True,
        "TimeSlicingSettings": False,
        "MPSSupport": False,
        "DynamicMIG": False,
        "SharedSMUtilizationWatcher": False,
        "PassthroughSupport": False,
        "DeviceMetadata": False,
        "FabricManagerPartitioning": False,
        "DRAListTypeAttributes": False,
        "ConsumableShares": False,
        "IMEXDaemonsWithDNSNames": True,
        "ContextualLogging": True,
        "GPUHotplug": False,
        "DriverMemoryLimits": False,
    }


@pytest.mark.parametrize(
    ("text", "off"),
    [
        ("NRISupport=false", {Gate.NRI_SUPPORT}),
        (" NRISupport = F ,, NVMLDeviceHealthCheck=0,", {Gate.NRI_SUPPORT, Gate.HEALTH_CHECK}),
        ("NRISupport=true,NRISupport=False", {Gate.NRI_SUPPORT}),
        ("NRISupport=FALSE,NRISupport=1", set()),
        ("VGPUSupport=false,NRISupport=f,DevicePluginClientMode=false", {Gate.VGPU_SUPPORT, Gate.NRI_SUPPORT, Gate.CLIENT_MODE}),
        ("MPSSupport=false,ContextualLogging=true", set()),
    ],
)
def test_gates_are_read_as_kubernetes_reads_them_and_the_last_entry_of_a_name_counts(text: str, off: set[Gate]) -> None:
    gates = parse_feature_gates(text)

    assert gates.on == FeatureGates().on - off
    assert [gates.is_on(gate) for gate in sorted(off)] == [False] * len(off)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("NRISupport", "'NRISupport' is not of the form Name=true or Name=false"),
        ("NRISupport=yes", "'NRISupport=yes' is not of the form Name=true or Name=false"),
        (
            "=true",
            "'' is not a feature gate (expected one of VGPUSupport, NRISupport, DevicePluginClientMode, NVMLDeviceHealthCheck, ",
        ),
        ("nrisupport=true", "'nrisupport' is not a feature gate (expected one of VGPUSupport, "),
        ("DeviceMetadata=1", "DeviceMetadata cannot be true: this version does not implement the gate, which is always false"),
        (
            "IMEXDaemonsWithDNSNames=0",
            "IMEXDaemonsWithDNSNames cannot be false: this version does not implement the gate, which is always true",
        ),
        (
            "VGPUSupport=false,NRISupport=false",
            "DevicePluginClientMode requires VGPUSupport, which is disabled: enable both or disable both",
        ),
        (
            "VGPUSupport=false,NRISupport=false,DevicePluginClientMode=false,SharedSMUtilizationWatcher=true",
            "SharedSMUtilizationWatcher requires VGPUSupport, which is disabled: enable both or disable both",
        ),
    ],
)
def test_invalid_feature_gates_are_rejected_with_the_reason(text: str, words: str) -> None:
    with pytest.raises(MalformedInput) as rejection:
        parse_feature_gates(text)

    assert str(rejection.value).startswith(words)
    assert ";" not in str(rejection.value)


def test_every_fault_is_in_one_message_in_a_fixed_order() -> None:
    text = "PassthroughSupport=true,Off,MPSSupport=true,DeviceMetadata=true,DynamicMIG=true,ConsumableShares=true,Foo=true"
    with pytest.raises(BadUsage) as rejection:
        parse_config([f"--feature-gates={text}"], {})

    option, _, faults = str(rejection.value).partition("': ")
    assert option == f"--feature-gates is '{text}"
    assert [fault.partition(" (expected")[0].partition(": this version")[0] for fault in faults.split("; ")] == [
        "'Off' is not of the form Name=true or Name=false",
        "'Foo' is not a feature gate",
        "PassthroughSupport cannot be true",
        "DeviceMetadata cannot be true",
        "ConsumableShares cannot be true",
    ]


@pytest.mark.parametrize("gate", ["TimeSlicingSettings", "MPSSupport"])
def test_nvidias_sharing_gates_are_accepted_and_change_no_rule(gate: str) -> None:
    enabled, default = parse_config([f"--feature-gates={gate}=true"], {}), parse_config([], {})

    assert (enabled.gates.states()[gate], enabled.offer, enabled.settings) == (True, default.offer, default.settings)


def test_unimplemented_feature_gate_is_never_suggested_as_a_remedy() -> None:
    with pytest.raises(MalformedInput) as rejection:
        parse_feature_gates("VGPUSupport=false,DeviceMetadata=true,PassthroughSupport=true")

    assert str(rejection.value).split("; ")[2:] == [
        "NRISupport requires VGPUSupport, which is disabled: enable both or disable both",
        "DevicePluginClientMode requires VGPUSupport, which is disabled: enable both or disable both",
    ]


def test_gates_come_from_the_environment_too_and_say_whether_shares_are_given() -> None:
    gates = "VGPUSupport=false,NRISupport=false,DevicePluginClientMode=false"
    config = parse_config([], {"VGPU_FEATURE_GATES": gates})

    assert config.gates.on == FeatureGates().on - {Gate.VGPU_SUPPORT, Gate.NRI_SUPPORT, Gate.CLIENT_MODE}
    assert (config.offer.has_shares, config.settings.has_shares) == (False, False)
    assert (parse_config([], {}).offer.has_shares, parse_config([], {}).settings.has_shares) == (True, True)


def test_hotplug_requires_nri() -> None:
    with pytest.raises(MalformedInput, match="GPUHotplug requires NRISupport"):
        parse_feature_gates("GPUHotplug=true,NRISupport=false")
