"""The settings of a device plugin, with NVIDIA's meaning and defaults.

Source: k8s-device-plugin, api/config/v1.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import PurePosixPath

_ROOT = PurePosixPath("/")
_DRIVER_IN_CONTAINER = PurePosixPath("/driver-root")
RESOURCE_DOMAIN = "nvidia.com"
GPU = f"{RESOURCE_DOMAIN}/gpu"
"""The resource of whole GPUs, and of MIG devices with the strategy `single`."""
SHARED_SUFFIX = ".shared"
"""The end of a shared resource's name, if `Sharing.renames`."""


class MigStrategy(StrEnum):
    """How MIG devices are advertised: not at all, as `nvidia.com/gpu`, or as a resource for each profile."""

    NONE = "none"
    SINGLE = "single"
    MIXED = "mixed"


class ListStrategy(StrEnum):
    """How a container is given its devices. Several may be used at once."""

    ENVVAR = "envvar"
    VOLUME_MOUNTS = "volume-mounts"
    CDI_ANNOTATIONS = "cdi-annotations"
    CDI_CRI = "cdi-cri"

    @property
    def is_cdi(self) -> bool:
        return self in (ListStrategy.CDI_ANNOTATIONS, ListStrategy.CDI_CRI)


class IdStrategy(StrEnum):
    """How devices are identified to the container runtime. kubelet always gets UUIDs."""

    UUID = "uuid"
    INDEX = "index"


class SharedPolicy(StrEnum):
    """On which GPUs the replicas of one container should be: on as many, or on as few, as possible."""

    DISTRIBUTED = "distributed"
    PACKED = "packed"


class Extra(StrEnum):
    """A related technology whose devices containers also get if it is enabled."""

    GDRCOPY = "gdrcopy"
    GDS = "gds"
    MOFED = "mofed"


class SharingKind(StrEnum):
    """How several containers use one GPU at once."""

    TIME_SLICING = "time-slicing"
    MPS = "mps"


@dataclass(frozen=True, slots=True, kw_only=True)
class Sharing:
    """Which resources are shared, and how.

    `replicas` is how often each device is advertised, by resource name such as "nvidia.com/gpu". With `renames`, a shared
    resource gets the suffix ".shared". With `fails_above_one`, a container may have only one replica.
    """

    kind: SharingKind
    replicas: Mapping[str, int]
    renames: bool = False
    fails_above_one: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """All settings. Paths are the host's, except `container_driver_root`, where the plugin sees `driver_root`."""

    mig_strategy: MigStrategy = MigStrategy.NONE
    fail_on_init_error: bool = True
    driver_root: PurePosixPath = _ROOT
    dev_root: PurePosixPath = _ROOT
    container_driver_root: PurePosixPath = _DRIVER_IN_CONTAINER
    list_strategies: tuple[ListStrategy, ...] = (ListStrategy.ENVVAR,)
    id_strategy: IdStrategy = IdStrategy.UUID
    passes_device_nodes: bool = False
    extras: frozenset[Extra] = field(default_factory=frozenset)
    cdi_annotation_prefix: str = "cdi.k8s.io/"
    shared_policy: SharedPolicy = SharedPolicy.DISTRIBUTED
    sharing: Sharing | None = None
    mps_root: PurePosixPath | None = None
    imex_channels: tuple[int, ...] = ()
    requires_imex: bool = False
    disabled_hooks: frozenset[str] = frozenset()
