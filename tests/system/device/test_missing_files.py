"""kubelet never retries a failed Allocate, so a device whose files are missing is unhealthy, and its pods stay Pending."""

import json

import pytest

from vgpu_simulator import polling
from vgpu_testkit.device.bench import GPU


@pytest.mark.parametrize(
    ("strategy", "file", "healthy"),
    [
        ("cdi-cri", "dev/nvidia-uvm", 0),
        ("envvar", "dev/nvidia-uvm", 0),
        ("cdi-cri", "dev/nvidia3", 7),
        ("cdi-cri", "driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07", 0),
    ],
)
async def test_devices_are_unhealthy_until_their_files_exist(bench, kubelet, strategy, file, healthy):
    bench.plugin.environment["DEVICE_LIST_STRATEGY"] = strategy
    aside = (bench.node.root / file).rename(bench.node.root / "aside")
    bench.plugin.start()

    async def are_listed():
        return len(kubelet.health.get(GPU, ())) == 8

    await polling.until(are_listed)
    assert [device.health for device in kubelet.health[GPU].values()].count("Healthy") == healthy

    aside.rename(bench.node.root / file)
    await kubelet.has_healthy(GPU, 8)


async def test_containers_get_the_toolkits_hooks_except_the_disabled_ones(bench, kubelet, tmp_path):
    (tmp_path / "nvidia-cdi-hook").write_text(
        "NVIDIA_CTK_DEBUG update-ldcache enable-cuda-compat disable-device-node-modification"
    )
    bench.plugin.environment.update(VGPU_TOOLKIT_DIR=str(tmp_path), CDI_DISABLE_HOOKS="enable-cuda-compat")
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)

    (file,) = bench.node.cdi_dir.iterdir()
    assert [hook["args"][1:] for hook in json.loads(file.read_bytes())["containerEdits"]["hooks"]] == [
        ["update-ldcache", "--folder", "/usr/lib64"],
        ["disable-device-node-modification"],
    ]
