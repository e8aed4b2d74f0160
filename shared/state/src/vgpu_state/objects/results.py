"""The prepared devices of a claim. Import them from `vgpu_state.claims`."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import ClassVar

from vgpu_state.ids import DeviceName, GpuUuid, GrantKey, MigUuid, Nonce, PoolName, RequestName, ShareId


class DeviceKind(StrEnum):
    """VGPU: a share of a GPU. GPU: a whole GPU. MIG: a MIG device, which the hardware separates from the rest of its GPU."""

    VGPU = "vgpu"
    GPU = "gpu"
    MIG = "mig"


@dataclass(frozen=True, slots=True, kw_only=True)
class Consumed:
    """One share of a device: percent of its compute and bytes of its memory.

    0 percent means that compute is not limited. Only records of earlier versions have it.
    """

    cores_percent: int
    memory_bytes: int


_NO_GPU = GpuUuid("")
_NOTHING = Consumed(cores_percent=0, memory_bytes=0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """The right to use one share. `key` names the share, `nonce` is the secret and is never logged."""

    key: GrantKey
    nonce: Nonce

    def __repr__(self) -> str:
        return f"Grant(key={self.key!r})"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Prepared:
    """One prepared allocation result of a claim: a device, or a share of it, for one request."""

    kind: ClassVar[DeviceKind]

    request: RequestName
    pool: PoolName
    device: DeviceName
    share_id: ShareId
    gpu_uuid: GpuUuid
    cdi_device: str

    @property
    def occupies(self) -> bool:
        """Whether it takes the GPU, or a part of it, away from others."""
        return True


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedVgpu(_Prepared):
    """A share of a GPU: how much of the GPU it is, and the grant that proves a container's right to it."""

    kind: ClassVar[DeviceKind] = DeviceKind.VGPU

    consumed: Consumed
    grant: Grant


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedHotplug(PreparedVgpu):
    """An empty share, of no GPU. Its grant gives a container a partition, to which any of `gpus` can be attached later."""

    gpu_uuid: GpuUuid = _NO_GPU
    consumed: Consumed = _NOTHING
    gpus: tuple[GpuUuid, ...]

    @property
    def occupies(self) -> bool:
        return False


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedGpu(_Prepared):
    """A whole GPU, without limits. With admin access the container may use it beside other claims, for example to monitor it.

    The device `admin` has one such result for each GPU.
    """

    kind: ClassVar[DeviceKind] = DeviceKind.GPU

    has_admin_access: bool

    @property
    def occupies(self) -> bool:
        return not self.has_admin_access


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedMig(_Prepared):
    """A MIG device. The hardware enforces its limits.

    `is_dynamic`: Prepare creates the instance, and Unprepare destroys it. Its `mig_uuid` is empty while the record is STARTED.
    """

    kind: ClassVar[DeviceKind] = DeviceKind.MIG

    mig_uuid: MigUuid
    is_dynamic: bool = False


PreparedResult = PreparedVgpu | PreparedGpu | PreparedMig
