"""What makes a GPU or a MIG device unhealthy, and how it recovers."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import permutations, product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vgpu_gpus.health import diagnosis, encoding, taints
from vgpu_gpus.health.taints import TaintEffect
from vgpu_gpus.health.values import Condition, DeviceHealth, NodeHealth
from vgpu_gpus.readings import GpuSnapshot, Reading
from vgpu_gpus.xids import XidList, XidRules
from vgpu_state.ids import MigUuid
from vgpu_testkit.dra.values import INVENTORY, MIG

OTHER_MIG = replace(MIG, uuid=MigUuid("MIG-5e5a3bb1-7d0c-4d58-9c1a-0019000100ff"), gpu_instance=8, start=1)
GPUS = (replace(INVENTORY.gpus[0], is_mig=True, mig_devices=(MIG, OTHER_MIG)), INVENTORY.gpus[1])
A, B = GPUS[0].uuid, GPUS[1].uuid
WELL = NodeHealth(boot_id="boot-1", gpus={A: DeviceHealth(), B: DeviceHealth()})
FINE = Reading()

Step = Callable[[NodeHealth], NodeHealth]


def xid(code: int, *, of: MigUuid | None = None, rules: XidRules = XidRules()) -> Step:  # noqa: B008 - a frozen value
    """An XID of GPU A, or of a MIG device of it."""
    return lambda node: diagnosis.after_xid(node, A, code, rated=rules.classify(code), mig=of)


def ecc(node: NodeHealth) -> NodeHealth:
    return diagnosis.after_uncorrectable_error(node, A)


def deaf(node: NodeHealth) -> NodeHealth:
    """GPU A reports no events."""
    return diagnosis.after_registration(node, [B], [A])


def look(reading: Reading | None = FINE, *, driver_load: int | None = None) -> Step:
    """Returns a poll in which GPU B is healthy and GPU A has this reading. None means that A was not found."""
    readings = {B: FINE} if reading is None else {A: reading, B: FINE}
    inventory = replace(INVENTORY, gpus=GPUS if reading is not None else GPUS[1:])
    return lambda node: diagnosis.after_poll(node, GpuSnapshot(inventory=inventory, readings=readings, driver_load=driver_load))


def after(*steps: Step, node: NodeHealth = WELL) -> NodeHealth:
    for step in steps:
        node = step(node)
    return node


def marks(node: NodeHealth, uuid: str = A) -> list[str]:
    """The taints of a device as key=value:effect, without the domain of the key."""
    found = {str(device): of_device for device, of_device in node.taints.items()}
    return [f"{t.key.removeprefix('manager.nvidia.com/')}={t.value}:{t.effect.value}" for t in found.get(uuid, ())]


@pytest.mark.parametrize(
    ("steps", "expected", "condition"),
    [
        ([], [], Condition.HEALTHY),
        ([xid(74)], ["xid=74:NoSchedule"], Condition.UNHEALTHY),
        ([xid(109)], ["xid=109:NoSchedule"], Condition.UNHEALTHY),
        ([xid(31)], ["xid=31:None"], Condition.HEALTHY),
        ([xid(69)], ["xid=69:None"], Condition.HEALTHY),
        ([xid(74), xid(31)], ["xid=74:NoSchedule"], Condition.UNHEALTHY),
        ([xid(31), xid(74)], ["xid=74:NoSchedule"], Condition.UNHEALTHY),
        ([xid(79), xid(62)], ["xid=79:NoSchedule"], Condition.UNHEALTHY),
        ([xid(74), xid(62)], ["xid=62:NoSchedule"], Condition.UNHEALTHY),
        ([ecc, look()], ["ecc=uncorrectable:NoSchedule"], Condition.UNHEALTHY),
        ([xid(48), look()], ["ecc=uncorrectable:NoSchedule"], Condition.UNHEALTHY),
        ([xid(95), ecc, look()], ["xid=95:NoSchedule", "ecc=uncorrectable:NoSchedule"], Condition.UNHEALTHY),
        ([look(None)], ["gpu-lost=:NoSchedule"], Condition.UNHEALTHY),
        ([look(Reading(recovery_action=1))], ["recovery-action=gpu-reset:NoSchedule"], Condition.UNHEALTHY),
        ([look(Reading(recovery_action=99))], ["recovery-action=action-99:NoSchedule"], Condition.UNHEALTHY),
        ([look(Reading(recovery_action=0, needs_reset=True))], [], Condition.HEALTHY),
        ([look(Reading(uncorrected_errors=2))], [], Condition.HEALTHY),
        (
            [look(Reading(uncorrected_errors=2)), look(Reading(uncorrected_errors=3))],
            ["ecc=uncorrectable:NoSchedule"],
            Condition.UNHEALTHY,
        ),
        ([look(Reading(uncorrected_errors=2)), look(Reading(uncorrected_errors=0))], [], Condition.HEALTHY),
        ([deaf], ["unmonitored=:None"], Condition.UNKNOWN),
        ([deaf, xid(79)], ["xid=79:NoSchedule", "unmonitored=:None"], Condition.UNHEALTHY),
        ([deaf, lambda n: diagnosis.after_registration(n, [A, B], [])], [], Condition.HEALTHY),
        ([diagnosis.after_timeout], ["gpu-lost=:NoSchedule"], Condition.UNKNOWN),
        ([diagnosis.after_timeout, look()], ["gpu-lost=:NoSchedule"], Condition.UNHEALTHY),
    ],
)
def test_taints_are_what_happened(steps: Sequence[Step], expected: list[str], condition: Condition) -> None:
    node = after(*steps)

    assert marks(node) == expected
    assert node.gpus[A].condition is condition
    assert bool(node.gpus[A].message) == bool(expected)


def test_the_other_gpus_are_none_the_worse() -> None:
    node = after(xid(79), ecc, look(None), look(Reading(recovery_action=2)))

    assert node.taints.keys() == {A}


# Recovery by clean polls.


@pytest.mark.parametrize(
    "cause",
    [
        # An event since the last poll makes the next poll unclean.
        [xid(74), look()],
        [xid(31), look()],
        [ecc, look()],
        [look(Reading(recovery_action=1))],
    ],
)
def test_taint_is_removed_after_three_consecutive_clean_polls(cause: list[Step]) -> None:
    told = after(*cause)

    assert marks(after(look(), look(), node=told)) == marks(told) != []
    assert marks(after(look(), look(), look(), node=told)) == []


@pytest.mark.parametrize(
    "unclean",
    [
        look(None),
        look(Reading(recovery_action=1)),
        look(Reading(needs_reset=True)),
        look(Reading(uncorrected_errors=5)),
        lambda node: look()(xid(74)(node)),
        lambda node: look()(ecc(node)),
        diagnosis.after_timeout,
    ],
)
def test_unclean_poll_restarts_the_count(unclean: Step) -> None:
    count = look(Reading(uncorrected_errors=4))

    node = after(xid(74), count, count, count, unclean, count, count)

    assert "xid=74:NoSchedule" in marks(node)
    assert marks(after(count, node=node)) == []


def test_what_applications_cause_meanwhile_does_not_delay_a_recovery() -> None:
    node = after(xid(74), look(), *[step for _ in range(3) for step in (xid(31), look())])

    assert marks(node) == ["xid=31:None"]


def test_each_relapse_doubles_the_wait() -> None:
    node, waits = WELL, []
    for _ in range(4):
        node = after(xid(74), look(), node=node)
        looks = 0
        while marks(node):
            node, looks = look()(node), looks + 1
        waits.append(looks)

    assert waits == [3, 6, 12, 24]


def test_a_long_time_without_errors_makes_relapses_forgotten() -> None:
    ill = [xid(74), look()]
    node = after(*ill, *[look()] * 3, *ill, *[look()] * 384, *ill, *[look()] * 3)

    assert marks(node) == []


def test_memory_errors_are_counted_across_a_poll_without_an_error_count() -> None:
    told = after(look(Reading(uncorrected_errors=4)), look(Reading(uncorrected_errors=None)), look(Reading(uncorrected_errors=5)))

    assert marks(told) == ["ecc=uncorrectable:NoSchedule"]


def test_a_lost_gpu_is_back_when_it_has_answered_three_times() -> None:
    node = after(look(None), look(), look())

    assert marks(node) == ["gpu-lost=:NoSchedule"]
    assert marks(after(look(), node=node)) == []


def test_a_gpu_that_answers_is_not_lost_for_its_xids() -> None:
    assert marks(after(look(None), *[step for _ in range(3) for step in (xid(74), look())])) == ["xid=74:NoSchedule"]


# Recovery by a reset.


def test_what_needs_a_reset_stays_where_the_driver_cannot_say_that_there_was_one() -> None:
    node = after(xid(109), *[look()] * 1000)

    assert marks(node) == ["xid=109:NoSchedule"]
    assert node.gpus[A].message == "XID 109 was reported, which requires a reset of the GPU"


def test_reset_taint_is_removed_when_the_driver_requests_no_reset() -> None:
    asking, satisfied = look(Reading(recovery_action=1)), look(Reading(recovery_action=0, needs_reset=True))
    node = after(xid(109), *[asking] * 10)
    assert marks(node) == ["xid=109:NoSchedule", "recovery-action=gpu-reset:NoSchedule"]

    assert marks(after(*[satisfied] * 3, node=node)) == []


def test_another_load_of_the_driver_has_reset_the_gpus() -> None:
    node = after(look(driver_load=7), xid(109), ecc, *[look(driver_load=7)] * 5, look())
    assert marks(node) == ["xid=109:NoSchedule", "ecc=uncorrectable:NoSchedule"]

    assert marks(look(driver_load=8)(node)) == []
    assert marks(look(None, driver_load=8)(node)) == ["gpu-lost=:NoSchedule"]


def test_a_reboot_clears_what_was_known_and_a_restart_does_not() -> None:
    node = after(xid(109), ecc, look())

    assert diagnosis.begin(node, boot_id="boot-1") == node
    assert diagnosis.begin(node, boot_id="boot-2") == NodeHealth(boot_id="boot-2", gpus={})
    assert diagnosis.begin(None, boot_id="boot-2") == NodeHealth(boot_id="boot-2", gpus={})


# Memory errors, and whom they met.


@pytest.mark.parametrize("first", [[xid(48), ecc, xid(94)], [xid(94), xid(48), ecc], [ecc, look(), xid(94)]])
def test_a_contained_memory_error_is_the_containers(first: list[Step]) -> None:
    node = after(look(Reading(uncorrected_errors=0)), *first, look(Reading(uncorrected_errors=1)))

    assert marks(node) == ["xid=94:None"]
    assert node.gpus[A].condition is Condition.HEALTHY


def test_next_memory_error_is_evaluated_independently() -> None:
    node = after(xid(94), ecc, look(), ecc, look())

    assert marks(node) == ["ecc=uncorrectable:NoSchedule", "xid=94:None"]


def test_a_contained_memory_error_does_not_hide_that_the_driver_requests_a_reset() -> None:
    assert "recovery-action=drain-and-reset:NoSchedule" in marks(after(xid(94), look(Reading(recovery_action=4))))


# MIG devices.


def test_an_xid_of_a_mig_device_concerns_it_alone_and_clears_after_clean_polls() -> None:
    node = after(xid(74, of=MIG.uuid), look())

    assert (marks(node), marks(node, MIG.uuid), marks(node, OTHER_MIG.uuid)) == ([], ["xid=74:NoSchedule"], [])
    assert after(*[look()] * 3, node=node).taints == {}


def test_an_xid_of_a_mig_device_that_needs_a_reset_is_the_gpus() -> None:
    node = after(xid(109, of=MIG.uuid))

    assert (marks(node), marks(node, MIG.uuid)) == (["xid=109:NoSchedule"], [])


def test_a_memory_error_within_a_mig_device_is_no_fault_of_the_gpu() -> None:
    node = after(ecc, xid(94, of=MIG.uuid), look())

    assert (marks(node), marks(node, MIG.uuid)) == ([], ["xid=94:None"])


def test_a_mig_device_that_was_removed_is_forgotten_but_not_while_its_gpu_is_lost() -> None:
    node = after(xid(74, of=MIG.uuid))
    empty = GpuSnapshot(
        inventory=replace(INVENTORY, gpus=(replace(GPUS[0], mig_devices=()), GPUS[1])), readings={A: FINE, B: FINE}
    )

    assert look(None)(node).migs.keys() == {MIG.uuid}
    assert diagnosis.after_poll(node, empty).migs == {}


# Silenced XIDs.

SILENCING = [XidRules(disabled=XidList(codes=frozenset({109}))), XidRules(ignored={109})]


@pytest.mark.parametrize(("rules", "left"), [(SILENCING[0], []), (SILENCING[1], ["xid=109:None"])])
def test_a_silenced_xid_silences_what_comes_with_it(rules: XidRules, left: list[str]) -> None:
    asking = look(Reading(recovery_action=1, uncorrected_errors=1))
    node = after(look(Reading(recovery_action=0, uncorrected_errors=0)), xid(109, rules=rules), ecc, asking)

    assert marks(node) == left
    assert marks(after(*[asking] * 5, node=node)) == []


def test_what_comes_soon_after_a_silenced_xid_came_with_it() -> None:
    asking = look(Reading(recovery_action=1))

    assert marks(after(xid(109, rules=SILENCING[0]), look(), look(), *[asking] * 9)) == []
    assert marks(after(xid(109, rules=SILENCING[0]), *[look()] * 5, asking)) == ["recovery-action=gpu-reset:NoSchedule"]


def test_what_came_with_a_silenced_xid_counts_when_more_comes() -> None:
    asking = look(Reading(recovery_action=1))
    node = after(xid(109, rules=SILENCING[0]), *[asking] * 5)
    assert marks(node) == []

    assert marks(look(Reading(recovery_action=2))(node)) == ["recovery-action=node-reboot:NoSchedule"]
    assert marks(after(xid(79), asking, node=node)) == ["xid=79:NoSchedule", "recovery-action=gpu-reset:NoSchedule"]
    assert marks(after(look(Reading(recovery_action=0)), asking, node=node)) == ["recovery-action=gpu-reset:NoSchedule"]


def test_a_silenced_xid_does_not_hide_what_was_there_before() -> None:
    asking = look(Reading(recovery_action=1))

    assert marks(after(asking, xid(109, rules=SILENCING[0]), asking)) == ["recovery-action=gpu-reset:NoSchedule"]


def test_where_all_checks_are_off_only_enabled_xids_count() -> None:
    rules = XidRules(enabled=XidList(codes=frozenset({79})), disabled=XidList(is_everything=True))
    node = after(ecc, look(Reading(recovery_action=1)))  # before the checks were switched off
    asking, satisfied = (
        GpuSnapshot(inventory=INVENTORY, readings={A: Reading(uncorrected_errors=errors, recovery_action=action), B: FINE})
        for errors, action in ((1, 1), (2, 0))
    )

    for look_ in (asking, satisfied, asking):
        node = diagnosis.after_poll(node, look_, checks_beyond_xids=False)
    assert node.taints == {}

    node = xid(79, rules=rules)(node)
    for look_ in (asking, asking, asking, asking):
        node = diagnosis.after_poll(node, look_, checks_beyond_xids=False)
    assert marks(node) == ["xid=79:NoSchedule"]
    for _ in range(3):
        node = diagnosis.after_poll(node, satisfied, checks_beyond_xids=False)
    assert marks(node) == []


# The order of related events.

ECC, RESET = "ecc=uncorrectable:NoSchedule", "recovery-action=gpu-reset:NoSchedule"
IGNORED = xid(109, rules=SILENCING[1])
COUNT, ACTION = "uncorrected_errors", "recovery_action"  # these readings rise from 0 to 1


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ([xid(94), xid(48), ecc, COUNT], ["xid=94:None"]),
        ([xid(94), xid(48), xid(171), xid(63)], ["xid=63:None"]),
        ([xid(94, of=MIG.uuid), xid(48), ecc], []),
        ([xid(94), ecc, ecc], [ECC, "xid=94:None"]),
        ([xid(94), xid(94), ecc, ecc], ["xid=94:None"]),
        ([xid(94), ecc, ACTION], [RESET, "xid=94:None"]),
        ([xid(95), xid(48), COUNT, ACTION], ["xid=95:NoSchedule", ECC, RESET]),
        ([IGNORED, ecc, COUNT, ACTION], ["xid=109:None"]),
        ([xid(109, rules=SILENCING[0]), ecc, ACTION], []),
        ([IGNORED, xid(79), ecc, ACTION], ["xid=79:NoSchedule", ECC, RESET]),
        ([IGNORED, xid(74, of=MIG.uuid), ecc, ACTION], [ECC, RESET, "xid=109:None"]),
        ([xid(79), xid(62), xid(74)], ["xid=79:NoSchedule"]),
        ([xid(119), xid(120)], ["xid=119:NoSchedule"]),
    ],
)
def test_related_events_give_the_same_taints_in_any_order_with_checks_anywhere(
    events: list[Step | str], expected: list[str]
) -> None:
    outcomes = set()
    for order, checks in product(permutations(events), product((0, 1), repeat=len(events) - 1)):
        values = {COUNT: 0, ACTION: 0}
        node = look(Reading(uncorrected_errors=0, recovery_action=0))(WELL)
        for event, count in zip(order, (*checks, 1), strict=True):
            if isinstance(event, str):
                values[event] = 1
            else:
                node = event(node)
            node = after(*[look(Reading(uncorrected_errors=values[COUNT], recovery_action=values[ACTION]))] * count, node=node)
        outcomes.add(tuple(marks(node)))

    assert outcomes == {tuple(expected)}


@pytest.mark.parametrize("explanation", [xid(94), IGNORED])
def test_an_xid_does_not_explain_the_memory_error_of_another_incident(explanation: Step) -> None:
    pause = [look(Reading(needs_reset=True))] * 4

    assert ECC in marks(after(ecc, *pause, explanation, look()))
    assert ECC in marks(after(explanation, *pause, ecc, look()))


def test_ignored_xids_that_keep_coming_do_not_prevent_a_recovery() -> None:
    assert marks(after(xid(74), ecc, look(), *[IGNORED, look()] * 5)) == ["xid=109:None"]


# Properties.

READINGS = st.builds(
    Reading,
    recovery_action=st.none() | st.integers(0, 7),
    uncorrected_errors=st.none() | st.integers(0, 3),
    needs_reset=st.booleans(),
)
XIDS = st.sampled_from([79, 48, 94, 13, 31, 74, 109, 95])
EVENTS = st.one_of(
    XIDS.map(xid),
    XIDS.map(lambda code: xid(code, of=MIG.uuid)),
    st.just(ecc),
    st.just(diagnosis.after_timeout),
    st.just(deaf),
)
STEPS = st.lists(st.one_of(EVENTS, READINGS.map(look), st.just(look(None))), max_size=12)


@given(STEPS, st.lists(READINGS, min_size=1, max_size=8), st.integers(1, 7))
def test_nothing_heals_while_the_driver_requests_recovery(steps: list[Step], readings: list[Reading], action: int) -> None:
    node = after(*steps, xid(79))

    for reading in readings:
        asking = Reading(recovery_action=action, uncorrected_errors=reading.uncorrected_errors, needs_reset=reading.needs_reset)
        node = look(asking)(node)

    assert {taints.XID, taints.RECOVERY} <= {taint.key for taint in node.taints[A]}


@given(STEPS)
def test_a_restart_keeps_every_taint(steps: list[Step]) -> None:
    node = after(*steps)

    restarted = diagnosis.begin(encoding.decode_health(encoding.encode_health(node)), boot_id="boot-1")

    assert restarted.taints == node.taints


@given(st.permutations([xid(79), xid(62), xid(31), xid(13), xid(74)]))
def test_the_strongest_effect_does_not_depend_on_the_order_of_events(steps: list[Step]) -> None:
    effects = {(taint.key, taint.effect) for taint in after(*steps).taints[A]}

    assert effects == {(taints.XID, TaintEffect.NO_SCHEDULE)}


@given(STEPS)
def test_a_driver_that_requests_no_action_clears_every_taint_but_that_of_missing_events(steps: list[Step]) -> None:
    node = after(*steps, *[look(Reading(recovery_action=0))] * 100)

    assert {taint.key for of_device in node.taints.values() for taint in of_device} <= {taints.UNMONITORED}


@given(STEPS)
def test_no_device_has_two_taints_of_one_key_and_a_message_is_short(steps: list[Step]) -> None:
    node = after(*steps)

    for device in node.devices.values():
        keys = [taint.key for taint in device.taints]
        assert len(keys) == len(set(keys))
        assert len(device.message) <= 1024
