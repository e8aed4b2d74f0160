"""What a site had configured in HAMi or vgpu-manager, under the keys that those projects use. Pure.

Source: HAMi pkg/device/nvidia/device.go (NvidiaConfig); vgpu-manager's flags --domain and --scheduler-name.
"""

import re
from collections import Counter
from dataclasses import dataclass, replace

from vgpu_kube.pods import short_form
from vgpu_kube.pods.legacy_names import HAMI, VGPU_MANAGER, ResourceNames
from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_state import container_abi, driver, ids
from vgpu_state.errors import MalformedInput

DEFAULT_DOMAIN = "nvidia.com"
MOST_MEMORY_MIB = 1 << 24  # 16 TiB, beyond any GPU and any oversubscription

_DNS_NAME = r"[a-z0-9]([a-z0-9.-]*[a-z0-9])?"
_RESOURCE = (rf"{_DNS_NAME}/[A-Za-z0-9]([\w.-]*[A-Za-z0-9])?", "a resource name such as nvidia.com/vgpu")
_TEXTS = {
    "resourceCountName": _RESOURCE,
    "resourceMemoryName": _RESOURCE,
    "resourceMemoryPercentageName": _RESOURCE,
    "resourceCoreName": _RESOURCE,
    "resourcePriorityName": _RESOURCE,
    "gpuCorePolicy": ("default|force|disable", "default, force or disable"),
    "schedulerName": (f"(?!default-scheduler$){_DNS_NAME}", "the name of HAMi's or vgpu-manager's scheduler"),
    "domain": (_DNS_NAME, "a domain such as example.com"),
}
_NUMBERS = {
    "defaultMemory": (0, MOST_MEMORY_MIB),
    "defaultCores": (0, 100),
    "defaultGPUNum": (0, container_abi.MAX_DEVICES),
    "deviceSplitCount": (1, 10_000),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The settings of a conversion.

    `count_means_hami`: the count alone identifies a HAMi pod. `core_policy` and the `default_` fields are HAMi's.
    `mark` is the label and annotation of converted pods. With that of the short form, only the short form is converted.
    """

    hami: ResourceNames = HAMI
    vgpu_manager: ResourceNames = VGPU_MANAGER
    count_means_hami: bool = False
    domain: str = DEFAULT_DOMAIN
    scheduler: str = ""
    core_policy: str = "default"
    default_memory_mib: int = 0
    default_cores_percent: int = 0
    default_count: int = 1
    split_count: int = 10
    mark: str = driver.OLD_NAMES_MARK

    @property
    def resources(self) -> frozenset[str]:
        return short_form.NAMES.all if self.is_short_form else self.hami.all | self.vgpu_manager.all

    @property
    def removable(self) -> frozenset[str]:
        """What the conversion may remove from a container. Quotas on the additional names do not count the short form."""
        return short_form.RESOURCES | {short_form.GPU} if self.is_short_form else self.resources

    @property
    def is_short_form(self) -> bool:
        return self.mark == short_form.MARK


DEFAULTS = Settings()


def parse_settings(text: str) -> Settings:
    """The settings in KEY=VALUE pairs, which are separated by commas or whitespace.

    Raises:
        MalformedInput: a key is unknown or repeated, a value is invalid, or two resources have the same name.
    """
    values = _pairs(text)
    domain = values.get("domain", DEFAULT_DOMAIN)
    settings = Settings(
        hami=replace(
            HAMI,
            count=values.get("resourceCountName", HAMI.count),
            cores=values.get("resourceCoreName", HAMI.cores),
            memory=values.get("resourceMemoryName", HAMI.memory),
            memory_percent=values.get("resourceMemoryPercentageName", HAMI.memory_percent),
            others=(values.get("resourcePriorityName", HAMI.others[0]),),
        ),
        vgpu_manager=replace(
            VGPU_MANAGER, count=f"{domain}/vgpu-number", cores=f"{domain}/vgpu-cores", memory=f"{domain}/vgpu-memory"
        ),
        count_means_hami="resourceCountName" in values,
        domain=domain,
        scheduler=values.get("schedulerName", ""),
        core_policy=values.get("gpuCorePolicy", DEFAULTS.core_policy),
        default_memory_mib=int(values.get("defaultMemory", DEFAULTS.default_memory_mib)),
        default_cores_percent=int(values.get("defaultCores", DEFAULTS.default_cores_percent)),
        default_count=int(values.get("defaultGPUNum", DEFAULTS.default_count)),
        split_count=int(values.get("deviceSplitCount", DEFAULTS.split_count)),
    )
    _check(settings)
    return settings


def _pairs(text: str) -> dict[str, str]:
    values: dict[str, str] = {}
    for pair in re.findall(r"[^,\s]+", text, re.ASCII):
        key, _, value = pair.partition("=")
        if key in values:
            raise MalformedInput(f"{key} is set twice; remove one")
        _check_value(key, value)
        values[key] = value
    return values


def _check_value(key: str, value: str) -> None:
    if key in _TEXTS:
        pattern, expected = _TEXTS[key]
        if not re.fullmatch(pattern, value, re.ASCII):
            raise MalformedInput(f"{key} is {ids.shown(value)}; expected {expected}")
    elif key in _NUMBERS:
        least, most = _NUMBERS[key]
        if not re.fullmatch("[0-9]{1,9}", value) or not least <= int(value) <= most:
            raise MalformedInput(f"{key} is {ids.shown(value)}; expected a whole number from {least} to {most}")
    elif key in ("memoryFactor", "deviceMemoryFactor"):
        raise MalformedInput(f"{key} has its own flag; use --old-memory-unit")
    else:
        raise MalformedInput(f"unknown key {ids.shown(key)}; expected KEY=VALUE with one of {', '.join([*_TEXTS, *_NUMBERS])}")


def _check(settings: Settings) -> None:
    hami, least_mib = settings.hami, MIN_MEMORY_BYTES >> 20
    ((name, uses),) = Counter((hami.count, hami.cores, hami.memory, hami.memory_percent, *hami.others)).most_common(1)
    if uses > 1:
        raise MalformedInput(f"{name} is the name of two resources; give each its own name")
    if common := hami.all & settings.vgpu_manager.all:
        raise MalformedInput(f"{min(common)} is also a resource of vgpu-manager; if you use only HAMi, add domain=unused.example")
    if 0 < settings.default_memory_mib < least_mib:
        raise MalformedInput(f"defaultMemory is {settings.default_memory_mib}; expected 0, or at least {least_mib} (MiB)")
