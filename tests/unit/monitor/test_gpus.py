"""Which container a process on a GPU belongs to."""

import shutil
from dataclasses import replace
from pathlib import Path

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_gpus.use import GpuSample, ProcessUsage
from vgpu_monitor.policy.container_use import container_usage
from vgpu_monitor.policy.facts import ClaimFacts, Facts
from vgpu_monitor.sources.gpus import GpuUsageSource
from vgpu_state.usage import PhysicalGpuUsage
from vgpu_testkit.dra.values import BINDING, RECORD, gpu_uuid

GPU = GpuSample(use=PhysicalGpuUsage(index=5, number=5, uuid=gpu_uuid(5), model="H100", memory_bytes=1000), processes=())


class Polls:
    """In place of NVML."""

    def __init__(self, *gpus: GpuSample) -> None:
        self._gpus = iter(gpus)

    def poll(self, skipped) -> tuple[GpuSample, ...]:
        return (next(self._gpus),)


def test_last_burst_of_an_exited_process_counts_for_its_container(tmp_path: Path) -> None:
    (tmp_path / "4711").mkdir()
    (tmp_path / "4711/cgroup").write_text(f"0::/kubepods/pod{BINDING.pod.uid}/{BINDING.runtime_id}\n")
    departed = tuple(ProcessUsage(pid=pid, memory_bytes=0, compute_percent=30) for pid in (4711, 4712))
    idle = ProcessUsage(pid=4711, memory_bytes=100, compute_percent=0)
    polls = Polls(replace(GPU, processes=(idle,)), replace(GPU, departed=departed))
    source = GpuUsageSource(polls, Procfs(proc_root=tmp_path, cgroup_root=tmp_path))
    source.read()
    shutil.rmtree(tmp_path / "4711")

    claims = (ClaimFacts(record=RECORD, bindings=(BINDING,)),)
    (train,) = container_usage(
        Facts(
            gpus=source.read(),
            claims=claims,
            health=None,
            listed=(),
            names={},
            virtual_memory=None,
            advertised=None,
            driver_memory=None,
        )
    )

    assert [(part.compute_used_percent, part.memory_used_bytes, part.processes) for part in train.parts] == [(30, 0, 0)]
