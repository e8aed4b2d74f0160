"""The monitor reports a borrower's share and maximum, while dra-plugin moves the limit in its file."""

import os
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from vgpu_gpus.use import GpuSample, ProcessUsage
from vgpu_monitor.metrics import make_registry
from vgpu_monitor.policy.container_use import container_usage
from vgpu_monitor.policy.driver_limits import DmemReading
from vgpu_monitor.policy.facts import Facts, GpuFacts
from vgpu_monitor.policy.history import list_exited, record_samples, with_histories
from vgpu_monitor.policy.history_format import decode_history, encode_history
from vgpu_monitor.sources.claims import ClaimsTree
from vgpu_state.claims import Consumed, Enforcement
from vgpu_state.files import bindings, records
from vgpu_state.files.vgpu_config import Limits, Slot, encode_limits
from vgpu_state.layout import Layout
from vgpu_state.objects.extensions import Extension, ExtensionState, Target
from vgpu_state.usage import NodeUsage, PhysicalGpuUsage
from vgpu_testkit.dra.values import BINDING, CLAIM_UID, GIB, PARTITION, POD, RECORD, RUNTIME_ID, TRAINER, gpu_uuid

GPU = PhysicalGpuUsage(index=5, number=5, uuid=gpu_uuid(5), model="H100", memory_bytes=80 * GIB)
SHARE = replace(TRAINER, consumed=Consumed(cores_percent=50, memory_bytes=GIB))
BORROWER = replace(RECORD, results=(SHARE,), max_memory_bytes=6 * GIB, enforcement=Enforcement.BOTH)
OTHER_CLAIM = replace(RECORD.claim, name="more", uid="4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")


class Node:
    """A container with a share of 1 GiB. Each poll is 5 s after the last one."""

    def __init__(self, root: Path, record=BORROWER) -> None:
        self.layout = Layout(PurePosixPath(root))
        self.tree = ClaimsTree(self.layout)
        self.history = {}
        self.add(record, BINDING)
        self.lend(1)
        for directory in root.rglob("*"):  # the monitor does not trust the time of a directory that has just changed
            os.utime(directory, (1, 1))
        self.poll(0)

    def add(self, record, binding=None) -> None:
        Path(self.layout.limits(record.claim.uid, PARTITION)).parent.mkdir(parents=True)
        Path(self.layout.record(record.claim.uid)).write_bytes(records.encode_record(record))
        if binding:
            Path(self.layout.binding(record.claim.uid, PARTITION)).write_bytes(bindings.encode_binding(binding))

    def lend(self, gib: int) -> None:
        """Rewrites the limits file in place."""
        slot = Slot(uuid=GPU.uuid, memory_bytes=gib * GIB, real_memory_bytes=gib * GIB, cores_percent=50, ceiling_percent=50)
        names = {"pod_uid": POD.uid, "pod_name": POD.name, "pod_namespace": POD.namespace, "container_name": "train"}
        limits = Limits(**names, driver_version="550.90.07", cuda_version=(12, 4), slots={5: slot})
        Path(self.layout.limits(CLAIM_UID, PARTITION)).write_bytes(encode_limits(limits))

    def poll(self, used_gib: int, *, kernel_gib: int = 6):
        process = ProcessUsage(pid=1, memory_bytes=used_gib * GIB, compute_percent=0)
        gpus = GpuFacts(gpus=(GpuSample(use=GPU, processes=(process,)),), container_by_pid={1: RUNTIME_ID})
        kernel = {(RUNTIME_ID, GPU.uuid): DmemReading(limit_bytes=kernel_gib * GIB, used_bytes=used_gib * GIB)}
        facts = Facts(
            gpus=gpus,
            claims=self.tree.read(),
            health=None,
            listed=(),
            names={},
            virtual_memory=None,
            driver_memory=kernel,
            advertised=None,
        )
        containers = container_usage(facts)
        self.history = record_samples(self.history, containers, passed_ms=5000, is_complete=True, gpus=())
        self.containers = with_histories(containers, self.history)
        return self.containers[0].parts[0]


def sizes(part):
    amounts = part.memory_limit_bytes, part.memory_current_limit_bytes, part.memory_max_bytes
    return tuple(amount and amount // GIB for amount in amounts)


def test_share_and_observation_stay_while_the_limit_moves(tmp_path):
    node, seen = Node(tmp_path), []
    for gib in (6, 3, 6):
        node.lend(gib)
        part = node.poll(2)
        seen.append((*sizes(part), part.observed_s))

    assert seen == [(1, 6, 6, 5), (1, 3, 6, 10), (1, 6, 6, 15)]


@pytest.mark.parametrize(("used_gib", "limit_gib", "at_limit_s"), [(1, 6, 0), (5, 6, 0), (6, 6, 5), (3, 3, 5), (1, 1, 5)])
def test_time_at_the_limit_counts_only_while_no_more_can_be_borrowed(tmp_path, used_gib, limit_gib, at_limit_s):
    node = Node(tmp_path)
    node.lend(limit_gib)

    assert node.poll(used_gib).at_memory_limit_s == at_limit_s


@pytest.mark.parametrize(
    ("limit_gib", "kernel_gib", "expected_gib", "state"),
    [(4, 6, 6, "ok"), (1, 6, 6, "ok"), (4, 4, 6, "different"), (4, 1, 6, "different"), (1, 1, 1, "ok"), (1, 9, 1, "different")],
)
def test_kernel_should_have_the_maximum_unless_the_node_does_not_lend(tmp_path, limit_gib, kernel_gib, expected_gib, state):
    node = Node(tmp_path)
    node.lend(limit_gib)

    part = node.poll(2, kernel_gib=kernel_gib)

    assert (part.driver_memory_expected_limit_bytes, part.driver_memory_limit_state) == (expected_gib * GIB, state)


@pytest.mark.parametrize(("added_gib", "expected"), [(2, (3, 6, 6)), (5, (6, None, None))])
def test_resize_raises_the_share_and_ends_borrowing_at_the_maximum(tmp_path, added_gib, expected):
    node = Node(tmp_path)
    extension = Extension(target=Target(pod=POD, container=BINDING.container), home=CLAIM_UID, state=ExtensionState.ACTIVE)
    added = replace(SHARE, consumed=Consumed(cores_percent=1, memory_bytes=added_gib * GIB))
    node.add(replace(RECORD, claim=OTHER_CLAIM, extension=extension, results=(added,)))
    node.lend(6)

    assert sizes(node.poll(2)) == expected


def test_limit_is_current_if_another_claim_of_the_container_has_the_maximum(tmp_path):
    node = Node(tmp_path, replace(BORROWER, max_memory_bytes=None))
    node.add(replace(BORROWER, claim=OTHER_CLAIM), replace(BINDING, home=CLAIM_UID))
    node.poll(0)
    node.lend(5)

    assert sizes(node.poll(2)) == (2, 5, 6)


def test_exited_borrower_keeps_its_maximum_across_a_restart_of_the_monitor(tmp_path):
    exited = record_samples(Node(tmp_path).history, (), passed_ms=5000, is_complete=True, gpus=())

    (container,) = list_exited(decode_history(encode_history(exited)))

    assert sizes(container.parts[0]) == (1, None, 6)


@pytest.mark.parametrize(
    ("max_bytes", "expected"), [(6 * GIB, {"limit": 1, "max": 6, "used": 1}), (None, {"limit": 1, "used": 1})]
)
def test_only_a_borrower_has_the_metric_of_the_maximum(tmp_path, max_bytes, expected):
    node = Node(tmp_path, replace(BORROWER, max_memory_bytes=max_bytes))
    node.poll(1)

    registry = make_registry(lambda: NodeUsage(node="a", gpus=(GPU,), containers=node.containers), dict, stuck=dict)

    values = {sample.name: sample.value for family in registry.collect() for sample in family.samples}
    names = {word: f"vgpu_container_memory_{word}_bytes" for word in ("limit", "max", "used")}
    assert {word: values[name] / GIB for word, name in names.items() if name in values} == expected
