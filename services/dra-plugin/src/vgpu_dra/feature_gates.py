"""The feature gates of dra-plugin: their names, defaults and dependencies. Pure.

Names and dependencies are those of upstream, the vgpu-manager project. NRISupport and DevicePluginClientMode are enabled by
default here, and disabled there. A gate that this version does not implement can only have its default value, so its dependencies
are not listed.
Source: vgpu-manager, pkg/kubeletplugin/featuregates/featuregates.go; for the option's form k8s.io/component-base/featuregate.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum

from vgpu_state.container_abi import CompatibilityMode
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import shown


class Gate(StrEnum):
    """Every feature gate of upstream, also those that this version does not implement, and our own last two."""

    VGPU_SUPPORT = "VGPUSupport"
    NRI_SUPPORT = "NRISupport"
    CLIENT_MODE = "DevicePluginClientMode"
    HEALTH_CHECK = "NVMLDeviceHealthCheck"
    TIME_SLICING = "TimeSlicingSettings"
    MPS = "MPSSupport"
    DYNAMIC_MIG = "DynamicMIG"
    SHARED_SM_WATCHER = "SharedSMUtilizationWatcher"
    PASSTHROUGH = "PassthroughSupport"
    DEVICE_METADATA = "DeviceMetadata"
    FABRIC_MANAGER = "FabricManagerPartitioning"
    LIST_TYPE_ATTRIBUTES = "DRAListTypeAttributes"
    CONSUMABLE_SHARES = "ConsumableShares"
    IMEX_DNS_NAMES = "IMEXDaemonsWithDNSNames"
    CONTEXTUAL_LOGGING = "ContextualLogging"
    HOTPLUG = "GPUHotplug"
    DRIVER_LIMITS = "DriverMemoryLimits"


_WITHOUT_EFFECT = (Gate.TIME_SLICING, Gate.MPS)  # components/gpu-setup and components/mps enable these features
_OPT_IN = (Gate.SHARED_SM_WATCHER, Gate.HOTPLUG, Gate.DRIVER_LIMITS, Gate.DYNAMIC_MIG, *_WITHOUT_EFFECT)
_IMPLEMENTED = (Gate.VGPU_SUPPORT, Gate.NRI_SUPPORT, Gate.CLIENT_MODE, Gate.HEALTH_CHECK, *_OPT_IN)
_ON_BY_DEFAULT = frozenset({*_IMPLEMENTED, Gate.IMEX_DNS_NAMES, Gate.CONTEXTUAL_LOGGING}) - {*_OPT_IN}
_DEPENDENCIES = (
    *((gate, Gate.VGPU_SUPPORT) for gate in (Gate.NRI_SUPPORT, Gate.CLIENT_MODE, Gate.SHARED_SM_WATCHER, Gate.DRIVER_LIMITS)),
    (Gate.HOTPLUG, Gate.NRI_SUPPORT),
)
# Source: Go's strconv.ParseBool.
_BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class FeatureGates:
    """The gates that are on; all others are off."""

    on: frozenset[Gate] = _ON_BY_DEFAULT

    def is_on(self, gate: Gate) -> bool:
        return gate in self.on

    def states(self) -> dict[str, bool]:
        """Every gate by name, and whether it is on."""
        return {gate.value: gate in self.on for gate in Gate}


def parse_feature_gates(text: str) -> FeatureGates:
    """Reads `Name=true,Other=false`. A gate that is not named has its default; of two entries for one gate the last counts.

    Raises:
        MalformedInput: an entry is not of that form, names an unknown gate, or requests something that this version does not
            implement, or a gate requires a disabled one. One message lists all errors, those of single entries first.
    """
    given: dict[Gate, bool] = {}
    faults = []
    for entry in text.split(","):
        name, equals, word = (part.strip() for part in entry.partition("="))
        if not entry:
            continue
        if not equals or word not in _BOOLEANS:
            faults.append(f"{shown(entry)} is not of the form Name=true or Name=false")
        elif name not in set(Gate):
            faults.append(f"{shown(name)} is not a feature gate (expected one of {', '.join(Gate)})")
        else:
            given[Gate(name)] = _BOOLEANS[word]
    on = frozenset(gate for gate in Gate if given.get(gate, gate in _ON_BY_DEFAULT))
    faults += [*_not_implemented(given), *_missing(on)]
    if faults:
        raise MalformedInput("; ".join(faults))
    return FeatureGates(on=on)


def compatibility_mode(gates: FeatureGates, *, has_only_cgroup_v2: bool) -> CompatibilityMode:
    """How the enforcement library finds the processes of its container.

    With DevicePluginClientMode it reads the list of PIDs that registry records. Without it, no process registers, and the
    external library reads cgroups, v1 or v2. A node with both versions counts as v1: there the runtime puts containers into the
    v1 hierarchies only.
    """
    if gates.is_on(Gate.CLIENT_MODE):
        return CompatibilityMode.CLIENT
    return CompatibilityMode.CGROUP_V2 if has_only_cgroup_v2 else CompatibilityMode.CGROUP_V1


def _not_implemented(given: Mapping[Gate, bool]) -> Iterator[str]:
    for gate in Gate:
        default = gate in _ON_BY_DEFAULT
        if gate not in _IMPLEMENTED and given.get(gate, default) is not default:
            fixed = f"this version does not implement the gate, which is always {_format_bool(default)}"
            yield f"{gate} cannot be {_format_bool(not default)}: {fixed}"


def _missing(on: frozenset[Gate]) -> Iterator[str]:
    for gate, needed in _DEPENDENCIES:
        if gate in on and needed not in on:
            yield f"{gate} requires {needed}, which is disabled: enable both or disable both"


def _format_bool(is_on: bool) -> str:
    return "true" if is_on else "false"
