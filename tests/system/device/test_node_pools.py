"""A real device-plugin follows the node label that selects its configuration."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from vgpu_simulator import polling
from vgpu_state.objects.sharing import decode_plans
from vgpu_testkit.api.environment import cluster_environment
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.api.tls import check_outage_is_reported
from vgpu_testkit.device.bench import GPU, DeviceBench
from vgpu_testkit.kubelet.device_manager import DeviceManager

LABEL = "nvidia.com/device-plugin.config"


def replicas(count: int) -> str:
    return f"sharing: {{timeSlicing: {{resources: [{{name: gpu, replicas: {count}}}]}}}}"


def write(path: Path, text: str) -> None:
    path.with_name("..new").write_text(text)
    path.with_name("..new").rename(path)


@pytest.fixture
def configs(bench: DeviceBench, tmp_path: Path) -> Path:
    folder = tmp_path / "configs"
    folder.mkdir()
    write(folder / "default", replicas(4))
    write(folder / "training", "version: v1")
    bench.plugin.environment |= {"CONFIG_FILE": str(folder / "config.yaml"), "CONFIG_FILE_SRCDIR": str(folder)}
    return folder


@pytest.fixture
async def api(bench: DeviceBench, configs: Path) -> AsyncIterator[ApiServer]:
    server = ApiServer(node="node-a")
    async with server.serve() as address:
        bench.plugin.environment |= cluster_environment(configs.parent, address, node="node-a")
        yield server
        bench.plugin.kill()


async def until_fault(bench: DeviceBench, text: str) -> None:
    async def is_reported() -> bool:
        return text in ((await bench.plugin.debug("state"))["settings_fault"] or "")

    await bench.plugin.ready(path="/livez")
    await polling.until(is_reported)


async def test_changes_of_the_label_and_of_its_file_are_followed(
    bench: DeviceBench, kubelet: DeviceManager, api: ApiServer, configs: Path
) -> None:
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 32)
    api.nodes.label(LABEL, "training")
    await kubelet.has_healthy(GPU, 8)
    write(configs / "training", replicas(2))
    await kubelet.has_healthy(GPU, 16)

    write(configs / "training", replicas(1))
    await until_fault(bench, "training: line 1, sharing.timeSlicing.resources[0].replicas")
    assert kubelet.allocatable(GPU) == 16

    api.nodes.label(LABEL, None)
    await kubelet.has_healthy(GPU, 32)
    state = await bench.plugin.debug("state")
    assert (state["configuration"], state["settings_fault"], api.nodes.watches_started) == ("default", None, 1)


@pytest.mark.parametrize(("allows_watch", "fault"), [(True, "'trainig'"), (False, "cannot read the node label")])
async def test_the_last_valid_configuration_survives_an_unknown_name_and_a_restart(
    bench: DeviceBench, kubelet: DeviceManager, api: ApiServer, allows_watch: bool, fault: str
) -> None:
    api.nodes.label(LABEL, "training")
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)
    api.fail_next("create event", 503)

    api.nodes.label(LABEL, "trainig")

    await api.until(lambda: bool(api.events.of("Node")))
    event = api.events.of("Node")[0]
    assert (event["reason"], event["type"]) == ("VgpuConfigurationRejected", "Warning")
    assert event["message"] == (
        "configuration not applied, the last valid one stays in effect: node label nvidia.com/device-plugin.config names the "
        "unknown configuration 'trainig' (available: default, training); correct it, or add that key to the ConfigMap"
    )
    bench.plugin.kill()
    await kubelet.has_healthy(GPU, 0)
    for file in filter(Path.is_file, kubelet.directory.iterdir()):  # as an older kubelet does when it starts
        file.unlink()
    api.nodes.allows_watch = allows_watch
    bench.plugin.start()
    await until_fault(bench, fault)
    await kubelet.has_healthy(GPU, 8)
    await bench.plugin.ready()

    api.nodes.allows_watch = True
    api.nodes.label(LABEL, "default")
    await kubelet.has_healthy(GPU, 32)


async def test_a_new_node_waits_for_the_configuration_that_its_label_names(
    bench: DeviceBench, kubelet: DeviceManager, api: ApiServer, configs: Path
) -> None:
    api.nodes.label(LABEL, "later")
    bench.plugin.start()

    await until_fault(bench, "the node has no valid configuration yet")
    assert ((await bench.plugin.answer("/readyz"))[0], kubelet.capacity(GPU)) == (503, 0)

    write(configs / "later", replicas(3))
    await kubelet.has_healthy(GPU, 24)


async def test_a_single_file_needs_no_api_server_until_a_second_one_is_added(
    bench: DeviceBench, kubelet: DeviceManager, api: ApiServer, configs: Path
) -> None:
    (configs / "default").rename(configs / "config.yaml")
    (configs / "training").rename(configs / "..hidden")
    api.nodes.label(LABEL, "training")
    bench.plugin.start()

    await kubelet.has_healthy(GPU, 32)
    assert (api.nodes.watches_started, api.requests) == (0, [])

    write(configs / "training", "")
    await kubelet.has_healthy(GPU, 8)


@pytest.mark.parametrize(("label", "allows_watch"), [("tesla-t4", True), ("README", True), ("training", False)])
async def test_an_upgraded_node_serves_config_yaml_until_its_label_selects_a_valid_configuration(
    bench: DeviceBench, kubelet: DeviceManager, api: ApiServer, label: str, allows_watch: bool
) -> None:
    single = Path(bench.plugin.environment["CONFIG_FILE"])
    write(single, replicas(2))
    write(single.with_name("README"), "Ask the platform team.")
    api.nodes.label(LABEL, label)
    api.nodes.allows_watch = allows_watch
    bench.plugin.start()

    await until_fault(bench, "configuration not applied")
    assert "config.yaml is used instead" in (await bench.plugin.debug("state"))["settings_fault"]
    await kubelet.has_healthy(GPU, 16)
    await bench.plugin.ready()
    if allows_watch:  # otherwise the retry delay would grow meanwhile
        write(single, replicas(3))
        await kubelet.has_healthy(GPU, 24)

    api.nodes.allows_watch = True
    api.nodes.label(LABEL, "training")
    await kubelet.has_healthy(GPU, 8)
    api.nodes.label(LABEL, "trainig")
    await until_fault(bench, "the last valid one stays in effect")
    assert kubelet.allocatable(GPU) == 8


@pytest.mark.usefixtures("kubelet")
async def test_mps_daemons_and_gpu_labels_follow_the_label(bench: DeviceBench, api: ApiServer, configs: Path) -> None:
    async def until_shared(*expected: str) -> None:
        keys = ("nvidia.com/gpu.sharing-strategy", "nvidia.com/gpu.replicas")
        await api.until(lambda: tuple(map(api.nodes.labels.get, keys)) == expected)

    plans = configs.parent / "daemons.json"
    write(configs / "inference", replicas(2).replace("timeSlicing", "mps"))
    bench.plugin.environment |= {"VGPU_LABELS": "node", "VGPU_MPS_DIR": str(plans.parent), "MPS_ROOT": str(plans.parent)}
    bench.plugin.start()
    await until_shared("time-slicing", "4")

    api.nodes.label(LABEL, "inference")
    await until_shared("mps", "2")
    assert decode_plans(plans.read_bytes())[GPU].thread_percent == 50

    api.nodes.label(LABEL, "training")
    await until_shared("none", "1")
    assert decode_plans(plans.read_bytes()) == {}


@pytest.mark.parametrize("needs_api_for", ["its pool", "its labels"])
async def test_lost_api_server_is_reported_without_a_restart(bench: DeviceBench, request, tmp_path: Path, needs_api_for) -> None:
    if needs_api_for == "its pool":
        request.getfixturevalue("configs")
    else:
        bench.plugin.environment["VGPU_LABELS"] = "node"

    await check_outage_is_reported(bench.plugin, tmp_path)
