"""An absence of nri-plugin is told once it is long, and once."""

from vgpu_dra.peers.session_watch import SessionWatch
from vgpu_testkit.logs.node_events import NodeEvents
from vgpu_testkit.messages import Mentions


async def test_absence_of_two_minutes_is_told_once_for_each_episode() -> None:
    now, renewed, events = [1000.0], [1000.0], NodeEvents()
    watch = SessionWatch(lambda: renewed[0], events, lambda: (), clock=lambda: now[0], is_nri_required=False)

    counts = []
    for now_s, renewed_s in ((1119, 1000), (1120, 1000), (1500, 1000), (1501, 1501), (1620, 1501), (1621, 1501), (1700, 1501)):
        now[0], renewed[0] = now_s, renewed_s
        await watch.poll()
        counts.append(len(events.recorded))

    assert counts == [0, 1, 1, 1, 1, 2, 2]
    assert {message for _, _, message in events.recorded} == {
        "nri-plugin has had no session with the container runtime for 120 s: containers of claims that were prepared with NRI "
        "cannot start until nri-plugin reconnects; new claims are prepared without NRI; check nri-plugin's /readyz and the "
        "runtime's NRI configuration"
    }
    assert {event[:2] for event in events.recorded} == {("VgpuNriSessionAway", "Warning")}
    assert watch.fault is None


async def test_pod_that_prevents_nri_plugin_from_connecting_is_named_until_it_connects() -> None:
    now, renewed, events = [1000.0], [1000.0], NodeEvents()
    pods = ("research/a (1)", "research/b (2)", "research/c (3)", "research/d (4)")
    watch = SessionWatch(lambda: renewed[0], events, lambda: pods, is_nri_required=True, clock=lambda: now[0])

    faults = []
    for now_s, renewed_s in ((1029, 1000), (1030, 1000), (1200, 1000), (1201, 1201)):
        now[0], renewed[0] = now_s, renewed_s
        await watch.poll()
        faults.append(watch.fault)

    fault = (
        "NRI synchronization is blocked by pod research/a (1), research/b (2), research/c (3) and 1 more, whose containers have "
        "megabytes of environment, arguments or mounts; nri-plugin cannot connect to the container runtime until the pod is "
        "deleted"
    )
    assert faults == [None, fault, fault, None]
    assert events.recorded == [("VgpuNriSessionAway", "Warning", Mentions(f"{fault}", "cannot start", "new claims are rejected"))]
