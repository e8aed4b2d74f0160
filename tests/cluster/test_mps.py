"""GPUs that containers share by CUDA's Multi-Process Service, with the stand-in for NVIDIA's control program."""

from pathlib import Path

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.cluster.pods import run_pod
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.device_plugin import GPU, device_plugin, gpu_pod
from vgpu_testkit.kubectl.live import wait_for_doctor


def test_pods_reach_the_daemon_that_shares_their_gpu(cluster: Cluster, native: Path, tmp_path: Path) -> None:
    with device_plugin(cluster, native, tmp_path, "mps") as devices:
        devices.wait_allocatable(8)
        sharing = {"mps": {"resources": [{"name": GPU, "replicas": 4}]}}
        devices.configure(flags={"plugin": {"deviceListStrategy": "cdi-cri"}}, sharing=sharing)
        devices.wait_allocatable(32)

        script = 'ls "$CUDA_MPS_PIPE_DIRECTORY"; touch "$CUDA_MPS_PIPE_DIRECTORY/file" 2>&1; df /dev/shm | tail -1'
        log = run_pod(cluster, gpu_pod(script, limits={GPU: 1}))

        assert "control" in log
        assert "Read-only file system" in log
        assert "tmpfs" in log
        assert "of 32" in kubectl_vgpu(cluster, "top")
        report = kubectl_vgpu(cluster, "selftest")
        assert "with one nvidia.com/gpu" in report
        assert "PASS mps" in report
        wait_for_doctor(cluster, "device-plugin are healthy (32)", is_good=True, node=cluster.node_name)
