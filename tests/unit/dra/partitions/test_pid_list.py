"""The PID list of a container that has more processes than the enforcement library reads."""

from vgpu_dra.partitions.policy.pid_list import plan_list


def test_list_that_the_library_can_read_is_whole() -> None:
    assert plan_list(range(1, 1001), gpu_users=frozenset({7}), has_own_pids=False, registered=()) == range(1, 1001)


def test_of_more_processes_those_that_use_a_gpu_are_listed() -> None:
    assert plan_list(range(1, 1002), gpu_users=frozenset({900, 7, 4711}), has_own_pids=False, registered=()) == list(
        range(2, 1002)
    )
    assert plan_list(range(1, 5001), gpu_users=frozenset({900, 7, 6000}), has_own_pids=False, registered=()) == [
        7,
        900,
        *range(4003, 5001),
    ]
    assert plan_list(range(1, 5001), gpu_users=frozenset(range(1, 5001)), has_own_pids=False, registered=()) == list(
        range(1, 1001)
    )


def test_processes_with_two_pids_each_take_twice_the_room() -> None:
    assert plan_list(range(1, 501), gpu_users=frozenset({7}), has_own_pids=True, registered=()) == range(1, 501)
    assert plan_list(range(1, 502), gpu_users=frozenset({1}), has_own_pids=True, registered=()) == [1, *range(3, 502)]


def test_latest_registration_gets_the_room_that_gpu_users_leave() -> None:
    assert plan_list(range(1, 5001), gpu_users=frozenset(range(1, 1000)), registered=[2000, 1500], has_own_pids=False) == [
        *range(1, 1000),
        2000,
    ]
