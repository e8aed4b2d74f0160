"""GPUs in MIG mode on a node with gpu-setup, and the ResourceSlices that dra-plugin's own code publishes for them.

A board is one of the simulator's GPU models, or a fixture of the mock NVML: a100x4 (40 GB), a100-80gbx1, h100x8 or a30x1.
"""

import json
from dataclasses import asdict, replace

from vgpu_dra.pools.policy import parse_configuration
from vgpu_dra.settings import PublishSettings
from vgpu_gpus.inventory import Gpu, MigDevice
from vgpu_gpus.nvml.mig import profile_name
from vgpu_gpus.setup.placements import MigPlacement
from vgpu_simulator.node import gpu_models
from vgpu_simulator.node.folders import FIXTURES
from vgpu_state.ids import ClaimUid, MigUuid
from vgpu_testkit.dra.values import MIB, h100
from vgpu_testkit.kubectl.documents import Object
from vgpu_testkit.kubectl.scheduling import published

_ARCHITECTURES = {6: "Turing", 7: "Ampere", 8: "Ada Lovelace", 9: "Hopper", 10: "Blackwell"}


def dynamic_gpu(index: int, board: str = "h100x8") -> Gpu:
    """A GPU in MIG mode without instances."""
    fixture = gpu_models.make_state(gpu_models.read_model(board), count=1) if board in gpu_models.NAMES else _fixture(board)
    model = fixture["gpus"][0]
    memory_bytes = model["memory_mib"] * MIB
    placements = tuple(
        MigPlacement(
            profile=profile_name(
                compute_slices=entry["slices"],
                slices=entry["slices"],
                memory_mib=entry["memory_mib"],
                gpu_memory_bytes=memory_bytes,
                kind=entry["profile"],
            ),
            profile_id=entry["id"],
            start=start,
            memory_bytes=entry["memory_mib"] * MIB,
            encoders=entry.get("encoders", 0),
            **{key: entry[key] for key in ("size", "multiprocessors", "copy_engines", "decoders", "jpeg_engines", "ofa_engines")},
        )
        for entry in fixture.get("mig_profiles", ())
        for start in entry["starts"]
    )
    gpu = h100(index)
    capability = tuple(model["compute_capability"])
    traits = replace(gpu.traits, compute_capability=capability, architecture=_ARCHITECTURES[model["architecture"]])
    gpu = replace(gpu, reserved_bytes=model["reserved_mib"] * MIB)
    return replace(gpu, name=model["name"], memory_bytes=memory_bytes, traits=traits, is_mig=True, mig_placements=placements)


def plain_gpu(index: int, board: str) -> Gpu:
    """A GPU that is not in MIG mode."""
    return replace(dynamic_gpu(index, board), is_mig=False, mig_placements=())


def static_gpus(board: str, *, first_index: int) -> list[Gpu]:
    """For each profile, a GPU with as many of its instances as fit, on a node without gpu-setup."""
    gpus = []
    for index, profile in enumerate(
        dict.fromkeys(placement.profile for placement in dynamic_gpu(0, board).mig_placements), first_index
    ):
        gpu = dynamic_gpu(index, board)
        starts = [placement.start for placement in gpu.mig_placements if placement.profile == profile]
        chosen = starts[-1:] if "+me" in profile else starts
        for start in chosen:
            gpu = with_instance(gpu, profile, start)
        gpus.append(replace(gpu, mig_placements=(), blocked_slices=frozenset()))
    return gpus


def nodes_by_mode(board: str) -> dict[str, tuple[list[Gpu], PublishSettings]]:
    """The GPUs and settings of a node in each mode. GPU 0 is never in MIG mode. A board without MIG has only that GPU."""
    plain, dynamic = plain_gpu(0, board), dynamic_gpu(1, board)
    profiles = sorted({placement.profile for placement in dynamic.mig_placements if placement.profile.endswith(("gb", "+me"))})
    return {
        "both": ([plain], PublishSettings()),
        "shares": ([plain], pool_settings("deviceKind: vgpu")),
        "whole": ([plain], pool_settings("deviceKind: gpu")),
        "static": ([plain, *static_gpus(board, first_index=1)], PublishSettings()),
        "dynamic": ([plain, dynamic], pool_settings(f"mig: instances\nmigProfiles: {profiles}"))
        if profiles
        else ([plain], pool_settings()),
    }


def with_instance(gpu: Gpu, profile: str, start: int, *, owner: ClaimUid | None = None) -> Gpu:
    """The GPU with one more instance. Without `owner`, an administrator created it."""
    [placement] = [placement for placement in gpu.mig_placements if (placement.profile, placement.start) == (profile, start)]
    uuid = MigUuid(f"MIG-5e5a3bb1-7d0c-4d58-9c1a-{gpu.index:08}{placement.profile_id:03}{start:x}")
    index = len(gpu.mig_devices)
    mig = MigDevice(uuid=uuid, owner=owner, index=index, gpu_instance=start + 1, compute_instance=0, **asdict(placement))
    blocked = () if owner else range(start, start + placement.size)
    return replace(gpu, mig_devices=(*gpu.mig_devices, mig), blocked_slices=gpu.blocked_slices.union(blocked))


def pool_settings(configuration: str = "mig: instances", *, has_admin_device: bool = False) -> PublishSettings:
    """The settings of a pool with this YAML."""
    return parse_configuration(configuration.encode(), flags=PublishSettings(has_admin_device=has_admin_device))


def dynamic_node(node: str, board: str = "h100x8", *, gpus: int = 8, pool: str = "mig: instances", uid: str = "") -> list[Object]:
    """The ResourceSlices of a node whose GPUs are all in MIG mode."""
    return published(node, *(dynamic_gpu(index, board) for index in range(gpus)), settings=pool_settings(pool), uid=uid)


def _fixture(name: str) -> Object:
    state: Object = json.loads((FIXTURES / f"{name}.json").read_text())
    return state
