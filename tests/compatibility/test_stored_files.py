"""Files that earlier commits wrote decode without loss, and every format version has a fixture."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_daemon.kernel.procfs import ProcessIdentity
from vgpu_dra.borrowing.policy import peaks
from vgpu_dra.partitions import registered
from vgpu_dra.peers import installation
from vgpu_dra.pools import policy
from vgpu_dra.tree import pod_lists
from vgpu_dra.tree.spec_content import decode_shared_spec
from vgpu_gpus.health import encoding
from vgpu_monitor.policy import history, history_format
from vgpu_nri.containers import Device, DeviceRule, Pod, UnclaimedGpus, VgpuContainer
from vgpu_nri.ledger.files import ContainerFiles
from vgpu_nri.ledger.unclaimed import UnclaimedContainers
from vgpu_nri.runtime import succession
from vgpu_simulator.node.manifests import GIB, Manifest
from vgpu_state.container_abi import Mount
from vgpu_state.files import bindings, builtin_ledger, records, totals, vgpu_config
from vgpu_state.layout import Layout
from vgpu_state.objects.sharing import DaemonPlan, decode_plans
from vgpu_testkit.compatibility import commits, snapshots
from vgpu_testkit.compatibility.scenarios import (
    ATTACH,
    BORROWER,
    CGROUP_MODE,
    EAGER,
    FURTHER,
    HOME,
    JOINED,
    LEAN,
    MIXED,
    OPT_IN,
    RESIZE,
    SET_UP,
    SHARE,
    TRAIN,
)

COMMITS = sorted(file.stem for file in snapshots.STORED.glob("*.yaml"))
GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-00000000000"
POD_UID = "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"


@pytest.fixture(scope="module")
def stored(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with one restored node per commit."""
    root = tmp_path_factory.mktemp("stored")
    for commit in COMMITS:
        snapshots.restore(commit, root / commit)
    return root


def _read(node: Path, claim: Manifest, name: str) -> bytes:
    (file,) = node.glob(f"etc/vgpu-manager/claims/{claim.uid}/**/{name}")
    return file.read_bytes()


def _leaves(value, path=()):
    """Returns each scalar of a JSON value, with its path."""
    if not isinstance(value, dict | list):
        return {(path, value)}
    children = value.items() if isinstance(value, dict) else enumerate(value)
    return {leaf for key, child in children for leaf in _leaves(child, (*path, key))}


@pytest.mark.parametrize(
    ("name", "newest"),
    [
        ("claim.json", records.READER),
        ("binding.json", bindings.READER),
        ("pods.json", pod_lists._SCHEMA),
        ("health.json", encoding.SCHEMA),
        ("ratios.json", policy.SCHEMA),
        ("device-kinds.json", policy.KINDS_SCHEMA),
        ("reserved-memory.json", peaks.SCHEMA),
        ("registered-processes.json", registered.SCHEMA),
        ("installation.json", installation.SCHEMA),
        ("history.json", history_format.SCHEMA),
        ("vgpu.config", vgpu_config._VERSION),
    ],
)
def test_every_format_version_has_a_fixture(stored: Path, name: str, newest: int) -> None:
    contents = [file.read_bytes() for file in stored.rglob(name)]

    versions = {json.loads(raw)["schema"] if name.endswith(".json") else int.from_bytes(raw[4:8], "little") for raw in contents}

    assert versions == set(range(1, newest + 1)), "record a fixture: docs/dev/compatibility.md#stored-state"


@pytest.mark.parametrize("commit", COMMITS)
def test_records_and_bindings_lose_no_field_when_they_are_encoded_again(stored: Path, commit: str) -> None:
    claims, holders = ([file.read_bytes() for file in (stored / commit).rglob(name)] for name in ("claim.json", "binding.json"))

    assert claims
    assert holders
    for raw in claims:
        record = records.decode_record(raw)
        again = records.encode_record(record)
        assert records.decode_record(again) == record
        assert _leaves(json.loads(raw)["payload"]) - _leaves(json.loads(again)["payload"]) == set()
    for raw in holders:
        assert json.loads(bindings.encode_binding(bindings.decode_binding(raw))) == json.loads(raw) | {"schema": 2}


@pytest.mark.parametrize("commit", ["c7e05a3", "e31d6bbf", "529c84cc", "8a044630d"])
def test_pod_list_1_has_its_pod(stored: Path, commit: str) -> None:
    (pod,) = pod_lists.PodLists(Layout(stored / commit / "etc/vgpu-manager")).read(MIXED.uid)

    assert (pod.namespace, pod.name, pod.uid) == ("research", "two-workers-0", POD_UID)


@pytest.mark.parametrize("commit", ["b8e4f12", "d070a8e", "e31d6bbf", "529c84cc", "8a044630d"])
def test_record_1_has_its_share(stored: Path, commit: str) -> None:
    record = records.decode_record(_read(stored / commit, SHARE, "claim.json"))

    (share,) = record.vgpus
    assert (record.claim.namespace, record.claim.name, record.state.value) == ("research", "share", "prepared")
    assert (record.policy.value, record.compatibility, record.eager, record.is_stale) == ("fixed", 236, None, False)
    assert (share.request, share.pool, share.device, share.gpu_uuid) == ("gpu", "node-a", "vgpu-0", f"{GPU}0")
    assert (share.consumed.memory_bytes, share.consumed.cores_percent) == (8 * GIB, 50)


@pytest.mark.parametrize("commit", ["fdcc91a", "d070a8e", "e31d6bbf", "529c84cc", "8a044630d"])
def test_record_2_has_its_policy_whole_gpu_and_mig_device(stored: Path, commit: str) -> None:
    record = records.decode_record(_read(stored / commit, MIXED, "claim.json"))

    share, whole, mig = record.results
    assert (record.policy.value, share.device, share.consumed.memory_bytes) == ("balance", "vgpu-1", 8 * GIB)
    assert (whole.device, whole.gpu_uuid, whole.has_admin_access) == ("gpu-2", f"{GPU}2", False)
    assert (mig.device, mig.gpu_uuid, mig.mig_uuid) == ("gpu-3-mig-19-2-1", f"{GPU}3", "MIG-5e5a3bb1-7d0c-4d58-9c1a-001900020003")


@pytest.mark.parametrize("commit", ["c4574b2", "d070a8e", "e31d6bbf", "529c84cc", "8a044630d"])
def test_record_3_has_its_eager_partition_and_compatibility_mode(stored: Path, commit: str) -> None:
    eager = records.decode_record(_read(stored / commit, EAGER, "claim.json")).eager
    limits = vgpu_config.decode_limits(_read(stored / commit, EAGER, "vgpu.config"))

    (partition,) = eager.partitions
    assert (eager.pod.name, eager.pod.uid, partition.requests) == ("two-workers-0", POD_UID, ("gpu",))
    assert [(container.name, container.kind.value) for container in partition.containers] == [("warm", "app")]
    assert partition.register_uuid == limits.register_uuid
    assert records.decode_record(_read(stored / commit, CGROUP_MODE, "claim.json")).compatibility == 101


@pytest.mark.parametrize(
    ("claim", "home", "container", "limits"),
    [(RESIZE, SHARE, "train", {0: (12 * GIB, 60)}), (ATTACH, OPT_IN, "notebook", {7: (4 * GIB, 10)})],
    ids=["resize", "attach"],
)
@pytest.mark.parametrize("commit", ["22d84d3", "e31d6bbf-extensions", "529c84cc-extensions", "8a044630d-extensions"])
def test_record_4_has_its_target_whose_limits_include_it(
    stored: Path, commit: str, claim: Manifest, home: Manifest, container: str, limits: dict[int, tuple[int, int]]
) -> None:
    record = records.decode_record(_read(stored / commit, claim, "claim.json"))
    slots = vgpu_config.decode_limits(_read(stored / commit, home, "vgpu.config")).slots

    extension, (share,) = record.extension, record.vgpus
    assert (extension.target.pod.uid, extension.target.container) == (POD_UID, container)
    assert (extension.home, extension.state) == (home.uid, "active")
    assert (share.consumed.memory_bytes, share.consumed.cores_percent) == (4 * GIB, 10)
    assert {index: (slot.memory_bytes, slot.cores_percent) for index, slot in slots.items() if slot.memory_bytes} == limits


@pytest.mark.parametrize("commit", ["22d84d3", "e31d6bbf-extensions", "529c84cc-extensions", "8a044630d-extensions"])
def test_record_4_has_its_hotplug_device(stored: Path, commit: str) -> None:
    record = records.decode_record(_read(stored / commit, OPT_IN, "claim.json"))

    assert (record.is_hotplug, [result.device for result in record.results]) == (True, ["hotplug"])


def test_binding_1_has_its_container(stored: Path) -> None:
    binding = bindings.decode_binding(_read(stored / "fdcc91a", MIXED, "binding.json"))

    runtime_id = "000000000b9c2a3e000000000000000000000000000000000000007365727665"
    assert (binding.pod.namespace, binding.pod.name, binding.pod.uid) == ("research", "two-workers-0", POD_UID)
    assert (binding.container, binding.runtime_id, binding.session, binding.state.value) == ("serve", runtime_id, 2, "created")
    assert binding.cgroup == f"/kubepods/burstable/pod{POD_UID}/{runtime_id}"
    assert (binding.grants, binding.home) == (("6eff3e3ff38cb994",), None)


@pytest.mark.parametrize("commit", ["c4574b2", "d070a8e", "e31d6bbf", "529c84cc", "8a044630d"])
def test_binding_2_names_the_claim_that_has_the_partition(stored: Path, commit: str) -> None:
    binding = bindings.decode_binding(_read(stored / commit, FURTHER, "binding.json"))

    assert (binding.container, binding.home) == ("both", "4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")


@pytest.mark.parametrize("commit", ["fdcc91a", "d070a8e", "e31d6bbf", "529c84cc", "8a044630d"])
def test_health_1_has_its_xid_and_loses_no_field(stored: Path, commit: str) -> None:
    raw = (stored / commit / "etc/vgpu-manager/health.json").read_bytes()

    health = encoding.decode_health(raw)

    assert health.boot_id == "11111111-1111-4111-8111-111111111111"
    assert [gpu.critical_xid for gpu in health.gpus.values()] == [None, None, 79, None, None, None, None, None]
    old, new = json.loads(raw), json.loads(encoding.encode_health(health))
    new["gpus"] = {uuid: {key: new["gpus"][uuid][key] for key in gpu} for uuid, gpu in old["gpus"].items()}
    assert {key: new[key] for key in old} == old


@pytest.mark.parametrize("commit", ["8c4f05f", "e31d6bbf-driver-limits", "529c84cc-driver-limits", "8a044630d-driver-limits"])
def test_record_5_says_what_limits_its_shares(stored: Path, commit: str) -> None:
    both, lean = (records.decode_record(_read(stored / commit, claim, "claim.json")) for claim in (SHARE, LEAN))

    assert (both.enforcement, both.policy, both.vgpus[0].consumed.memory_bytes) == ("both", "fixed", 8 * GIB)
    assert (lean.enforcement, lean.policy, lean.vgpus[0].consumed.memory_bytes) == ("driver", "none", 8 * GIB)


@pytest.mark.parametrize("commit", ["f46af77", "e31d6bbf-device-setup", "529c84cc-device-setup", "8a044630d-device-setup"])
def test_record_6_has_its_dynamic_mig_device_sharing_and_admin_access(stored: Path, commit: str) -> None:
    record = records.decode_record(_read(stored / commit, SET_UP, "claim.json"))

    mig, _, _, *watched = record.results
    (daemon,) = record.sharing.mps
    assert (mig.device, mig.is_dynamic, mig.mig_uuid) == ("gpu-3-mig-9-4-4", True, "MIG-5e5a3bb1-7d0c-4d58-9c1a-000900040003")
    assert [(held.device, held.gpu_uuid, held.occupies) for held in watched] == [("admin", f"{GPU}{n}", False) for n in range(8)]
    assert record.sharing.time_slices == ((f"{GPU}4", "Long"),)
    assert daemon == DaemonPlan(gpus=(f"{GPU}5",), memory_mib=(10240,), thread_percent=50)
    name = f"dra/{SET_UP.uid}-0"
    assert decode_plans((stored / commit / f"mps/{name}/plan.json").read_bytes()) == {name: daemon}


@pytest.mark.parametrize("commit", ["ccac9aa0", "e31d6bbf-borrowing", "529c84cc-borrowing", "8a044630d-borrowing"])
def test_record_7_has_its_maximum_and_the_limits_file_its_loan(stored: Path, commit: str) -> None:
    record = records.decode_record(_read(stored / commit, BORROWER, "claim.json"))

    (slot,) = vgpu_config.decode_limits(_read(stored / commit, BORROWER, "vgpu.config")).slots.values()
    assert (record.vgpus[0].consumed.memory_bytes, record.max_memory_bytes, slot.memory_bytes) == (8 * GIB, 12 * GIB, 12 * GIB)


def test_installation_1_has_its_first_start(stored: Path, tmp_path: Path) -> None:
    record = installation.Installation(stored / "020a5f741/etc/vgpu-manager", token_file=tmp_path / "none")

    record.recover(boot_id="11111111-1111-4111-8111-111111111111", now_s=9000.0)

    assert record.since_s == 3872.27


@pytest.mark.parametrize("commit", ["7a0d29b15", "8a044630d-joined"])
def test_record_8_has_the_settings_of_each_request(stored: Path, commit: str) -> None:
    record = records.decode_record(_read(stored / commit, JOINED, "claim.json"))

    settings = [record.settings_of(share) for share in record.vgpus]
    assert [(own.policy, own.max_memory_bytes) for own in settings] == [("fixed", None), ("balance", 2 * GIB)]


@pytest.mark.parametrize("commit", ["ccac9aa0", "e31d6bbf-borrowing", "529c84cc-borrowing", "8a044630d-borrowing"])
def test_reserved_memory_1_has_its_gpu(stored: Path, commit: str) -> None:
    raw = (stored / commit / "etc/vgpu-manager/reserved-memory.json").read_bytes()

    assert peaks.decode_peaks(raw) == {f"{GPU}0": 8 * GIB}


@pytest.mark.parametrize("commit", ["f7a0d8df", "e31d6bbf-borrowing", "529c84cc-borrowing", "8a044630d-borrowing"])
def test_registered_processes_1_has_its_process(stored: Path, commit: str) -> None:
    raw = (stored / commit / "etc/vgpu-manager/registered-processes.json").read_bytes()

    assert registered.decode_processes(raw) == {TRAIN.runtime_id: [ProcessIdentity(pid=4_000_000, started_ticks=1000)]}


@pytest.mark.parametrize("commit", ["529c84cc-borrowing", "8a044630d-borrowing"])
def test_totals_have_the_memory_that_the_borrower_is_shown(stored: Path, commit: str) -> None:
    raw = _read(stored / commit, BORROWER, "totals.config")

    assert totals.decode_totals(raw) == {0: 12 * GIB}
    assert totals.encode_totals({0: 12 * GIB}) == raw


@pytest.mark.parametrize(("locked", "used_mib"), [({0, 2}, 640), ({2}, 128)], ids=["both live", "the first has exited"])
@pytest.mark.parametrize("commit", ["529c84cc-borrowing", "8a044630d-borrowing"])
def test_ledger_1_has_the_managed_memory_of_its_two_processes(stored: Path, commit: str, locked: set[int], used_mib: int) -> None:
    raw = (stored / commit / "container/ledger").read_bytes()

    used = builtin_ledger.used_bytes_by_gpu(lambda size, start: raw[start : start + size], [0, 1], is_locked=locked.__contains__)

    assert used == {0: used_mib << 20, 1: 0}


def test_every_version_of_the_ledger_has_a_fixture(stored: Path) -> None:
    versions = {int.from_bytes(file.read_bytes()[:4], "little") for file in stored.glob("*/container/ledger")}

    assert versions == set(range(1, builtin_ledger.VERSION + 1)), "record a fixture: docs/dev/compatibility.md#stored-state"


@pytest.mark.parametrize(
    ("commit", "name", "claims"),
    [
        ("c30dc43", "shared.vgpu", [SHARE, MIXED]),
        ("c30dc43", "shared.gpu", [MIXED]),
        ("e31d6bbf", "shared.vgpu", [SHARE, MIXED, HOME, FURTHER, EAGER, CGROUP_MODE]),
        ("e31d6bbf", "shared.gpu", [MIXED]),
        ("e31d6bbf-driver-limits", "shared.memory-only", [LEAN]),
        ("529c84cc", "shared.vgpu", [SHARE, MIXED, HOME, FURTHER, EAGER, CGROUP_MODE]),
        ("529c84cc", "shared.gpu", [MIXED]),
        ("529c84cc-driver-limits", "shared.memory-only", [LEAN]),
        ("8a044630d", "shared.vgpu", [SHARE, MIXED, HOME, FURTHER, EAGER, CGROUP_MODE]),
        ("8a044630d", "shared.gpu", [MIXED]),
        ("8a044630d-driver-limits", "shared.memory-only", [LEAN]),
    ],
)
def test_shared_cdi_spec_has_its_claims_and_loses_nothing(stored: Path, commit: str, name: str, claims: list[Manifest]) -> None:
    raw = (stored / commit / f"var/run/cdi/k8s.manager.nvidia.com-claim_{name}.json").read_bytes()

    spec = decode_shared_spec(raw)

    assert (list(spec.devices), spec.encode()) == ([claim.uid for claim in claims], raw)


@pytest.mark.parametrize("commit", ["799abef", "e31d6bbf", "529c84cc", "8a044630d"])
def test_ratios_1_have_their_pinned_gpu(stored: Path, commit: str) -> None:
    ratios = policy.decode_ratios((stored / commit / "etc/vgpu-manager/ratios.json").read_bytes())

    assert (ratios.cores_percent, ratios.memory_percent, ratios.pinned) == (300, 200, ((f"{GPU}0", 100),))


@pytest.mark.parametrize("commit", ["100a7d2", "e31d6bbf", "529c84cc", "8a044630d"])
def test_device_kinds_1_have_their_kind(stored: Path, commit: str) -> None:
    assert policy.decode_kinds((stored / commit / "etc/vgpu-manager/device-kinds.json").read_bytes()) == {"vgpu"}


def test_history_1_has_its_running_and_its_exited_container(stored: Path) -> None:
    saved = history_format.decode_history((stored / "9ef2653/run/vgpu-manager/monitor/history.json").read_bytes())

    (train, _), (serve,) = (record.history for record in saved.values()), history.list_exited(saved)
    assert (train.memory_peak_bytes, train.observed_ms, train.idle_ms) == (8 * GIB, 3221, 1138)
    assert (train.at_memory_limit_ms, train.at_compute_limit_ms, train.last_minute) == (2083, 2083, ((2083, 50), (1138, 0)))
    assert (serve.pod_uid, serve.container) == (POD_UID, "serve")
    assert [(part.claim, part.memory_limit_bytes, part.memory_peak_bytes) for part in serve.parts] == [
        ("mixed", 8 * GIB, 2 * GIB)
    ]


@pytest.mark.parametrize("commit", ["e31d6bbf", "529c84cc", "8a044630d"])
def test_history_of_a_release_loses_no_field(stored: Path, commit: str) -> None:
    raw = (stored / commit / "run/vgpu-manager/monitor/history.json").read_bytes()

    saved = history_format.decode_history(raw)

    assert [record.history.memory_peak_bytes for record in saved.values()] == [8 * GIB, 2 * GIB]
    assert [container.container for container in history.list_exited(saved)] == ["serve"]
    assert json.loads(history_format.encode_history(saved)) == json.loads(raw)


@pytest.mark.parametrize("commit", ["d070a8e", "e31d6bbf", "529c84cc", "8a044630d"])
def test_limits_1_have_their_slots(stored: Path, commit: str) -> None:
    raw = _read(stored / commit, HOME, "vgpu.config")

    limits = vgpu_config.decode_limits(raw)

    slot = vgpu_config.Slot(uuid=f"{GPU}4", memory_bytes=8 * GIB, real_memory_bytes=8 * GIB, cores_percent=50, ceiling_percent=50)
    assert limits.slots == {4: slot, 5: replace(slot, uuid=f"{GPU}5")}
    assert (limits.pod_namespace, limits.pod_name, limits.pod_uid) == ("research", "two-workers-0", POD_UID)
    assert (limits.container_name, limits.driver_version, limits.cuda_version) == ("both", "550.90.07", (12, 4))
    assert vgpu_config.encode_limits(limits) == raw


@pytest.mark.parametrize("commit", ["d070a8e", "e31d6bbf", "529c84cc", "8a044630d"])
def test_nri_plugin_reads_the_containers_of_its_predecessor(stored: Path, commit: str) -> None:
    files = ContainerFiles(stored / commit / "handover/containers")

    assert list(files.live()) == [
        VgpuContainer(
            runtime_id="a" * 64,
            name="train",
            pod=Pod(uid="0b7e4a1c-2f63-4d0e-9b5a-000000000000", namespace="team-a", name="train-0", runtime_handler="nvidia"),
            grants=(("0123456789abcdef", "3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/00112233445566778899aabbccddeeff"),),
            mounts=(Mount(destination="/data", source="/srv/data", type="bind", options=("rbind", "rw")),),
            devices=(Device(path="/dev/nvidia0", type="c", major=195, minor=0),),
            device_rules=(DeviceRule(is_allowed=False, type="", major=None, minor=None),),
            cgroup_path=f"/kubepods/pod0b7e4a1c-2f63-4d0e-9b5a-000000000000/{'a' * 64}",
            pid=4711,
        )
    ]
    assert list(files.undelivered()) == [("b" * 64, "stopped"), ("c" * 64, "removed")]
    assert list(files.delivered()) == ["d" * 64]


@pytest.mark.parametrize("commit", ["d070a8e", "e31d6bbf", "529c84cc", "8a044630d"])
def test_nri_plugin_resumes_the_session_of_its_predecessor_and_can_hand_it_back(stored: Path, commit: str) -> None:
    raw = (stored / commit / "handover/session").read_bytes()

    session = succession._decode(raw)

    assert (session.id, session.state.name, session.synchronized_since) == (7, "SYNCHRONIZED", 12)
    assert (session.runtime_name, session.runtime_version) == ("containerd", "v2.1.9")
    assert succession._encode(session) == raw


@pytest.mark.parametrize("commit", ["d070a8e", "e31d6bbf", "529c84cc", "8a044630d"])
def test_mps_plans_have_their_limits(stored: Path, commit: str) -> None:
    plans = decode_plans((stored / commit / "handover/mps-plans").read_bytes())

    assert plans == {"nvidia.com/gpu": DaemonPlan(gpus=(f"{GPU}0",), memory_mib=(20389,), thread_percent=25)}


def test_nri_plugin_reads_the_unclaimed_containers_of_its_predecessor(stored: Path, tmp_path: Path) -> None:
    folder = shutil.copytree(stored / "8a044630d-joined/handover/containers", tmp_path / "containers")
    unclaimed = UnclaimedContainers(ContainerFiles(folder).unclaimed)

    unclaimed.restore()

    pod = Pod(uid="0b7e4a1c-2f63-4d0e-9b5a-000000000000", namespace="team-a", name="train-0", runtime_handler="nvidia")
    assert unclaimed.due(0) == [
        UnclaimedGpus(runtime_id="e" * 64, pod=pod, container="late", devices="all", is_too_late=True),
        UnclaimedGpus(runtime_id="f" * 64, pod=pod, container="exporter", devices="0,1", only_monitors=True),
    ]


def test_missing_commit_is_reported_with_the_command_that_fetches_it(tmp_path: Path) -> None:
    with pytest.raises(commits.CommitUnavailable, match=r"cannot read commit 0123456789ab in .* run `git fetch --unshallow`"):
        commits.unpack("0123456789ab", tmp_path, "services")
