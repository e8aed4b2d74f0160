"""Opaque configuration: what is accepted, what is rejected at which path, and which entry counts for a request."""

from typing import Any

import pytest

from vgpu_kube import device_config
from vgpu_kube.device_config import ConfigKind, ConfigSource, DeviceConfig, Sharing
from vgpu_kube.documents import Finding, JsonObject
from vgpu_state.claims import DeviceKind
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import RequestName
from vgpu_testkit.messages import Mentions

PARAMETERS = "status.allocation.devices.config[0].opaque.parameters"


def read(*entries: dict[str, Any]) -> tuple[tuple[DeviceConfig, ...], tuple[Finding, ...]]:
    """What is read of a claim whose allocation has these entries."""
    claim = JsonObject(doc={"status": {"allocation": {"devices": {"config": list(entries)}}}})
    return device_config.read_configs(claim.inner("status").inner("allocation").inner("devices").entries("config"))


def configs(*entries: dict[str, Any]) -> tuple[DeviceConfig, ...]:
    found, findings = read(*entries)
    assert findings == ()
    return found


def row(
    parameters: Any, *, source: str = "FromClaim", requests: list[str] | None = None, driver: str = "manager.nvidia.com"
) -> Any:
    entry: dict[str, Any] = {"source": source, "opaque": {"driver": driver, "parameters": parameters}}
    return entry if requests is None else {**entry, "requests": requests}


def gpu(**fields: Any) -> dict[str, Any]:
    return {"apiVersion": "resource.nvidia.com/v1beta1", "kind": "GpuConfig", **fields}


def mig(**fields: Any) -> dict[str, Any]:
    return gpu(**fields) | {"kind": "MigDeviceConfig"}


def vfio(**fields: Any) -> dict[str, Any]:
    return gpu(**fields) | {"kind": "VfioDeviceConfig"}


def mps(**fields: Any) -> dict[str, Any]:
    return gpu(sharing={"strategy": "MPS", "mpsConfig": fields})


@pytest.mark.parametrize(
    ("parameters", "kind", "sharing"),
    [
        (gpu(), ConfigKind.GPU, None),
        (gpu(sharing=None), ConfigKind.GPU, None),
        (gpu(sharing={"strategy": "TimeSlicing"}), ConfigKind.GPU, Sharing.TIME_SLICING),
        (gpu(sharing={"strategy": "TimeSlicing", "timeSlicingConfig": {}}), ConfigKind.GPU, Sharing.TIME_SLICING),
        (
            gpu(sharing={"strategy": "TimeSlicing", "timeSlicingConfig": {"interval": "Long"}, "mpsConfig": None}),
            ConfigKind.GPU,
            Sharing.TIME_SLICING,
        ),
        (gpu(sharing={"strategy": "MPS"}), ConfigKind.GPU, Sharing.MPS),
        (mps(defaultActiveThreadPercentage=0), ConfigKind.GPU, Sharing.MPS),
        (
            mps(
                defaultActiveThreadPercentage=100,
                defaultPinnedDeviceMemoryLimit="8Gi",
                defaultPerDevicePinnedMemoryLimit={"0": "1Mi", "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005": 1048576},
            ),
            ConfigKind.GPU,
            Sharing.MPS,
        ),
        (mig(), ConfigKind.MIG, None),
        (mig(sharing={"strategy": "MPS", "mpsConfig": {}}), ConfigKind.MIG, Sharing.MPS),
        (mig(sharing={"strategy": "TimeSlicing"}), ConfigKind.MIG, Sharing.TIME_SLICING),
        (vfio(), ConfigKind.VFIO, None),
        (vfio(iommu={"backendPolicy": "PreferIommuFD", "enableAPIDevice": True}), ConfigKind.VFIO, None),
    ],
)
def test_configuration_is_taken_as_its_kind(parameters: Any, kind: ConfigKind, sharing: Sharing | None) -> None:
    (config,) = configs(row(parameters, requests=["a", "b/c"]))

    assert (config.kind, config.sharing, config.source) == (kind, sharing, ConfigSource.CLAIM)
    assert config.requests == {"a", "b/c"}


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        ({"source": "FromClaim"}, "status.allocation.devices.config[0].opaque.driver is missing"),
        (row([]), "status.allocation.devices.config[0].opaque.parameters is of type list; expected an object"),
        (
            row(gpu(), source="Elsewhere"),
            "status.allocation.devices.config[0].source is 'Elsewhere'; expected one of FromClass, FromClaim",
        ),
        (
            row(gpu(), requests=["A"]),
            "status.allocation.devices.config[0].requests[0]: request name is 'A'; expected a DNS label, or two",
        ),
        (row({"kind": "GpuConfig"}), f"{PARAMETERS}.apiVersion is missing; expected resource.nvidia.com/v1beta1"),
        (
            row({**gpu(), "apiVersion": "resource.nvidia.com/v1"}),
            f"{PARAMETERS}.apiVersion is 'resource.nvidia.com/v1'; expected resource.nvidia.com/v1beta1",
        ),
        (
            row({"apiVersion": "resource.nvidia.com/v1beta1"}),
            f"{PARAMETERS}.kind is missing; expected one of GpuConfig, MigDeviceConfig, VfioDeviceConfig",
        ),
        (
            row({**gpu(), "kind": "ComputeDomainChannelConfig"}),
            f"{PARAMETERS}.kind is 'ComputeDomainChannelConfig'; expected one of",
        ),
        (row({**gpu(), "kind": 5}), f"{PARAMETERS}.kind is of type int; expected one of"),
        (row(gpu(sharring={})), f"{PARAMETERS}.'sharring' is unknown; expected apiVersion, kind, sharing"),
        (row(gpu(iommu={})), f"{PARAMETERS}.'iommu' is unknown"),
        (row(gpu(sharing="MPS")), f"{PARAMETERS}.sharing is of type str; expected an object"),
        (row(gpu(sharing={})), f"{PARAMETERS}.sharing.strategy is missing; expected one of TimeSlicing, MPS"),
        (row(gpu(sharing={"strategy": "mps"})), f"{PARAMETERS}.sharing.strategy is 'mps'; expected one of TimeSlicing, MPS"),
        (
            row(gpu(sharing={"strategy": "MPS", "timeSlicingConfig": {}})),
            f"{PARAMETERS}.sharing.timeSlicingConfig is incompatible with strategy MPS",
        ),
        (
            row(gpu(sharing={"strategy": "TimeSlicing", "mpsConfig": {}})),
            f"{PARAMETERS}.sharing.mpsConfig is incompatible with strategy TimeSlicing",
        ),
        (
            row(gpu(sharing={"strategy": "TimeSlicing", "timeSlicingConfig": {"interval": "1ms"}})),
            f"{PARAMETERS}.sharing.timeSlicingConfig.interval is '1ms'; expected one of Default, Short, Medium, Long",
        ),
        (
            row(mig(sharing={"strategy": "TimeSlicing", "timeSlicingConfig": {}})),
            f"{PARAMETERS}.sharing.'timeSlicingConfig' is unknown; expected mpsConfig, strategy",
        ),
        (
            row(mps(defaultActiveThreadPercentage=101)),
            f"{PARAMETERS}.sharing.mpsConfig.defaultActiveThreadPercentage is '101'; expected 0 to 100",
        ),
        (
            row(mps(defaultActiveThreadPercentage=True)),
            f"{PARAMETERS}.sharing.mpsConfig.defaultActiveThreadPercentage is 'True'; expected 0 to 100",
        ),
        (
            row(mps(defaultPinnedDeviceMemoryLimit="1000Ki")),
            f"{PARAMETERS}.sharing.mpsConfig.defaultPinnedDeviceMemoryLimit is '1000Ki'; expected at least 1Mi",
        ),
        (
            row(mps(defaultPinnedDeviceMemoryLimit="much")),
            f"{PARAMETERS}.sharing.mpsConfig.defaultPinnedDeviceMemoryLimit is 'much'; expected a quantity",
        ),
        (
            row(mps(defaultPinnedDeviceMemoryLimit=[1])),
            f"{PARAMETERS}.sharing.mpsConfig.defaultPinnedDeviceMemoryLimit is of type list; expected a quantity such as 8Gi",
        ),
        (
            row(mps(defaultPerDevicePinnedMemoryLimit={"one": "8Gi"})),
            f"{PARAMETERS}.sharing.mpsConfig.defaultPerDevicePinnedMemoryLimit.'one' is not a valid GPU; expected an index or a "
            "GPU UUID",
        ),
        (
            row(mps(defaultPerDevicePinnedMemoryLimit={"1": "1"})),
            f"{PARAMETERS}.sharing.mpsConfig.defaultPerDevicePinnedMemoryLimit.1 is '1'; expected at least 1Mi",
        ),
        (row(mps(multiUser="yes")), f"{PARAMETERS}.sharing.mpsConfig.multiUser is of type str; expected true or false"),
        (row(mps(extra=1)), f"{PARAMETERS}.sharing.mpsConfig.'extra' is unknown"),
        (row(mps(**{"a\nb" * 100: 1})), f"{PARAMETERS}.sharing.mpsConfig.'a\\nba\\nb"),
        (
            row(mps(defaultActiveThreadPercentage="9" * 1000)),
            f"{PARAMETERS}.sharing.mpsConfig.defaultActiveThreadPercentage is '{'9' * 80}…'; expected 0 to 100",
        ),
        (row(vfio(iommu={"backendPolicy": "None"})), f"{PARAMETERS}.iommu.backendPolicy is 'None'; expected one of LegacyOnly"),
        (
            row(vfio(iommu={"enableAPIDevice": "yes"})),
            f"{PARAMETERS}.iommu.enableAPIDevice is of type str; expected true or false",
        ),
    ],
)
def test_invalid_configuration_is_rejected_with_its_path(entry: dict[str, Any], words: str) -> None:
    _, findings = read(entry)

    assert findings[0].sentence.startswith(words)


@pytest.mark.parametrize(
    "parameters", [gpu(**{"\ud800": 1}), {**gpu(), "kind": "\ud800"}, mps(defaultActiveThreadPercentage="\ud800")]
)
def test_rejection_message_can_be_encoded_for_any_input(parameters: Any) -> None:
    """JSON can escape half of a character. No encoding has that, so the Event and the answer to kubelet could not be sent."""
    _, (finding,) = read(row(parameters))

    assert "\\ud800" in finding.sentence.encode().decode()


def test_all_that_is_wrong_is_found_with_its_path() -> None:
    limits = {"one": "8Gi", "0": "1", "1": "8Gi"}
    first = mps(defaultActiveThreadPercentage=101, defaultPerDevicePinnedMemoryLimit=limits, extra=1, more=2)
    second = {**gpu(sharing={"strategy": "TimeSlicing", "mpsConfig": {}}), "apiVersion": "v1"}

    _, findings = read(row(first, requests=["A"]), row(None), row(second, source="Elsewhere"), row(gpu(sharing=[])))

    assert [finding.path.removeprefix("status.allocation.devices.config") for finding in findings] == [
        "[0].requests[0]",
        "[0].opaque.parameters.sharing.mpsConfig.'extra'",
        "[0].opaque.parameters.sharing.mpsConfig.'more'",
        "[0].opaque.parameters.sharing.mpsConfig.defaultActiveThreadPercentage",
        "[0].opaque.parameters.sharing.mpsConfig.defaultPerDevicePinnedMemoryLimit.'one'",
        "[0].opaque.parameters.sharing.mpsConfig.defaultPerDevicePinnedMemoryLimit.0",
        "[1].opaque.parameters.apiVersion",
        "[1].opaque.parameters.kind",
        "[2].source",
        "[2].opaque.parameters.apiVersion",
        "[2].opaque.parameters.sharing.mpsConfig",
        "[3].opaque.parameters.sharing",
    ]
    assert findings[1].sentence.startswith(f"{findings[1].path} is unknown; expected ")


def test_entry_of_a_claims_spec_is_the_claims_own() -> None:
    entry = row(gpu(), requests=["r"])
    del entry["source"]

    assert [config.source for config in configs(entry)] == [ConfigSource.CLAIM]


def test_configuration_of_another_driver_is_ignored() -> None:
    entries = [row({"kind": "Anything"}, driver="gpu.example.com", source="Elsewhere"), row(gpu())]

    (config,) = configs(*entries)

    assert config.where == "status.allocation.devices.config[1]"


def effective(*entries: dict[str, Any], request: str = "r", kind: DeviceKind = DeviceKind.GPU) -> str | None:
    found = device_config.effective_config(configs(*entries), request=RequestName(request), kind=kind)
    return None if found is None else found.where.removeprefix("status.allocation.devices.config")


@pytest.mark.parametrize(
    ("entries", "expected"),
    [
        ([], None),
        ([row(gpu())], "[0]"),
        ([row(gpu()), row(gpu())], "[1]"),
        ([row(gpu(), source="FromClaim"), row(gpu(), source="FromClass")], "[0]"),
        ([row(gpu(), requests=["r"]), row(gpu())], "[1]"),
        ([row(gpu(), requests=["r"]), row(gpu(), requests=["other"])], "[0]"),
        ([row(gpu(), requests=["other"])], None),
        ([row(mig())], None),
        ([row(gpu()), row(mig())], "[0]"),
        ([row(vfio())], None),
        ([row(gpu(), requests=[])], "[0]"),
    ],
)
def test_last_configuration_that_fits_speaks_and_a_claims_before_its_classs(
    entries: list[dict[str, Any]], expected: str | None
) -> None:
    assert effective(*entries) == expected


@pytest.mark.parametrize(("named", "expected"), [("main", "[0]"), ("main/sub", "[0]"), ("main/other", None), ("sub", None)])
def test_alternative_is_named_by_itself_or_by_its_request(named: str, expected: str | None) -> None:
    assert effective(row(gpu(), requests=[named]), request="main/sub") == expected


@pytest.mark.parametrize(
    ("kind", "fits"),
    [
        (DeviceKind.GPU, {"GpuConfig"}),
        (DeviceKind.VGPU, {"GpuConfig"}),
        (DeviceKind.MIG, {"MigDeviceConfig"}),
    ],
)
def test_configuration_that_names_a_request_of_another_type_is_rejected(kind: DeviceKind, fits: set[str]) -> None:
    for parameters in (gpu(), mig(), vfio()):
        entry = row(parameters, requests=["r"])
        if parameters["kind"] in fits:
            assert effective(entry, kind=kind) == "[0]"
            continue
        with pytest.raises(MalformedInput) as rejection:
            effective(entry, kind=kind)
        assert str(rejection.value) == (
            f"status.allocation.devices.config[0]: a {parameters['kind']} does not apply to request r, whose device is of type "
            f"{kind}; remove the configuration"
        )


NVIDIA = "gpu.nvidia.com"
LONG = gpu(sharing={"strategy": "TimeSlicing", "timeSlicingConfig": {"interval": "Long"}})
DEFAULT = gpu(sharing={"strategy": "TimeSlicing", "timeSlicingConfig": {"interval": "Default"}})
MIG_MPS = mig(sharing={"strategy": "MPS"})


def sharing_of(*entries: dict[str, Any], kind: DeviceKind = DeviceKind.GPU, is_admin: bool = False) -> DeviceConfig | None:
    return device_config.sharing_of(configs(*entries), request=RequestName("r"), kind=kind, has_admin_access=is_admin)


def explained(parameters: Any, *, kind: DeviceKind, is_admin: bool = False) -> list[str]:
    entry = JsonObject(doc=row(parameters, driver=NVIDIA), path="config[0]")
    return list(device_config.explain_nvidia_configs([entry], request="r", kind=kind, has_admin_access=is_admin))


@pytest.mark.parametrize("driver", ["manager.nvidia.com", NVIDIA])
def test_values_are_kept_under_either_driver_name(driver: str) -> None:
    limits = {"defaultPinnedDeviceMemoryLimit": "10Gi", "defaultPerDevicePinnedMemoryLimit": {"1": "2Gi"}}

    sliced = sharing_of(row(LONG, driver=driver))
    served = sharing_of(row(mps(defaultActiveThreadPercentage=50, multiUser=True, **limits), driver=driver))

    assert sliced is not None
    assert served is not None
    assert (sliced.interval, sliced.mps, served.interval) == ("Long", None, None)
    assert served.mps == device_config.MpsConfig(
        thread_percent=50, pinned_bytes=10 << 30, pinned_bytes_by_gpu=(("1", 2 << 30),), is_multi_user=True
    )


@pytest.mark.parametrize("parameters", [gpu(sharing={"strategy": "MPS"}), mps(defaultActiveThreadPercentage=0)])
def test_mps_has_no_limits_by_default(parameters: Any) -> None:
    (config,) = configs(row(parameters))

    assert config.mps == device_config.MpsConfig(thread_percent=100, pinned_bytes=0, is_multi_user=False)


@pytest.mark.parametrize("driver", ["manager.nvidia.com", NVIDIA])
@pytest.mark.parametrize(
    ("parameters", "kind", "is_admin"),
    [
        (DEFAULT, DeviceKind.GPU, False),
        (gpu(sharing={"strategy": "TimeSlicing"}), DeviceKind.GPU, False),
        (mig(sharing={"strategy": "TimeSlicing"}), DeviceKind.MIG, False),
        (gpu(), DeviceKind.VGPU, False),
        (gpu(), DeviceKind.GPU, True),
    ],
)
def test_defaults_change_no_device(driver: str, parameters: Any, kind: DeviceKind, is_admin: bool) -> None:
    assert sharing_of(row(parameters, driver=driver), kind=kind, is_admin=is_admin) is None


@pytest.mark.parametrize(
    ("parameters", "kind", "is_admin", "facts"),
    [
        (LONG, DeviceKind.VGPU, False, ("TimeSlicing for request r", "a share has other tenants", "class gpu-manager")),
        (mps(), DeviceKind.VGPU, False, ("MPS for request r", "a share has other tenants", "class gpu-manager")),
        (LONG, DeviceKind.GPU, True, ("TimeSlicing for request r", "adminAccess", "remove the entry")),
        (mps(), DeviceKind.GPU, True, ("MPS for request r", "adminAccess", "remove the entry")),
        (MIG_MPS, DeviceKind.MIG, False, ("does not support MPS on MIG devices", "class gpu-manager")),
    ],
)
def test_sharing_is_only_for_whole_gpus_of_ones_own(
    parameters: Any, kind: DeviceKind, is_admin: bool, facts: tuple[str, ...]
) -> None:
    with pytest.raises(PreconditionFailed) as rejection:
        sharing_of(row(parameters), kind=kind, is_admin=is_admin)

    assert str(rejection.value) == Mentions("config[0]", *facts)
    # Under NVIDIA's name the caller decides: it is an error for an alias class, and otherwise a warning.
    assert sharing_of(row(parameters, driver=NVIDIA), kind=kind, is_admin=is_admin) is None
    assert explained(parameters, kind=kind, is_admin=is_admin) == [Mentions("config[0]", *facts)]


@pytest.mark.parametrize(("kind", "is_admin"), [(DeviceKind.VGPU, False), (DeviceKind.GPU, True), (DeviceKind.MIG, False)])
def test_nvidias_default_interval_is_accepted_for_every_request(kind: DeviceKind, is_admin: bool) -> None:
    assert sharing_of(row(DEFAULT, driver=NVIDIA, requests=["r"]), kind=kind, is_admin=is_admin) is None
    assert explained(DEFAULT, kind=kind, is_admin=is_admin) == []


@pytest.mark.parametrize("parameters", [None, {"kind": "ComputeDomainChannelConfig"}, mps(newField=1)])
def test_invalid_entry_for_nvidias_driver_is_only_explained(parameters: Any) -> None:
    """NVIDIA's driver may serve its requests, and know more fields."""
    assert read(row(parameters, driver=NVIDIA)) == ((), ())
    assert explained(parameters, kind=DeviceKind.GPU) == [Mentions("config[0].opaque.parameters", "expected")]


def test_findings_are_limited_whatever_a_claim_holds() -> None:
    _, findings = read(*[row(gpu(**{f"field-{i}": 1 for i in range(20)}))] * 3)

    assert len(findings) == 32
