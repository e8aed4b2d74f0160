"""The hint that admission adds to the status update which names a pod's claims."""

import asyncio
import time
from dataclasses import replace

import pytest

from vgpu_testkit.kubectl.scheduling import claim_for
from vgpu_testkit.webhook.hints import MOST, NO_GPU, NO_VICTIMS, ON_A, THIRD

TEMPLATE = {"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "share"}]}


def _hint(pod):
    return pod["status"].get("nominatedNodeName", "")


async def _timed(site, review, replica="one"):
    """Returns the hint, and the virtual time for which the review has waited."""
    began_s = time.monotonic()
    return _hint(await site.admit(review, replica)), round(time.monotonic() - began_s, 3)


async def test_update_gets_the_hint_at_once_and_no_further_write_follows(site):
    await site.run("running", "b")

    review = site.create_from_template("pod")
    assert await _timed(site, review) == ("b", 0)
    await site.bench.put("pods", await site.admit(review))
    await site.bench.time.advance(30)

    assert (await site.hint("pod"), site.server.requests.count("patch pods")) == ("b", 0)


async def test_concurrent_reviews_do_not_get_the_same_room(site):
    reviews = [site.create_from_template(name, MOST) for name in ("one", "two")]

    assert [_hint(pod) for pod in await asyncio.gather(*map(site.admit, reviews))] == ["a", "b"]


async def test_early_hint_is_counted_moved_and_withdrawn_like_any_other(site):
    assert [await site.early_hint(name) for name in ("followed", "moved", "failed")] == ["a", "a", "a"]

    await site.bind("followed", "a")
    site.report("failed", message=NO_VICTIMS)
    await site.run("other", "a", percent=60)

    assert [await site.hint("moved"), await site.hint("failed")] == ["b", ""]
    assert site.results() == {"followed": 1, "missed": 1}


async def test_next_leader_withdraws_an_early_hint(site):
    await site.start("two")
    assert await site.early_hint("pod") == "a"

    site.leader.cancel()
    site.report("pod", message=NO_VICTIMS)
    await site.bench.time.advance(3)

    assert await site.hint("pod") == ""
    assert await site.early_hint("next", replica="two") == "a"


@pytest.mark.parametrize(
    ("requests", "fields"),
    [([MOST], ON_A), ([THIRD], {"cpus": 65}), ([THIRD], {"preemptionPolicy": "Never"})],
    ids=["no GPU", "no CPU", "takes no hints"],
)
async def test_pod_that_gets_no_hint_does_not_wait(site, requests, fields):
    await site.run("running", "a", percent=50)

    assert await _timed(site, site.create_from_template("pod", *requests, **fields)) == ("", 0)


async def test_replica_that_does_not_lead_answers_at_once(site):
    await site.start("two")
    review = site.create_from_template("pod")

    assert [await _timed(site, review, "two"), await _timed(site, review, "one")] == [("", 0), ("a", 0)]
    site.leader.cancel()
    await site.bench.settle()
    assert await _timed(site, review, "one") == ("", 0)


async def test_hint_leaves_room_for_an_older_pod_that_the_watch_has_yet_to_deliver(site):
    await site.run("running", "a")
    with site.server.watches_delayed():
        site.put_pod("older", cpus=40, **ON_A, **NO_GPU)
        admitted = asyncio.create_task(site.admit(site.create_from_template("younger", cpus=30)))
        await site.bench.time.advance(0.1)

    assert _hint(await admitted) == "b"


async def test_review_waits_for_the_claim_to_arrive(site):
    site.put_pod("pod", **TEMPLATE)
    admitted = asyncio.create_task(site.admit(site.naming_review("pod")))
    await site.bench.time.advance(0.1)

    await site.bench.put("resourceclaims", claim_for(THIRD, name="pod"))

    assert _hint(await admitted) == "a"


async def test_review_waits_for_the_last_of_several_claims(site):
    entries = [{"name": name, "resourceClaimTemplateName": "share"} for name in ("gpu", "second")]
    site.put_pod("pod", resourceClaims=entries)
    site.server.put("resourceclaims", claim_for(THIRD, name="pod"))
    review = site.naming_review("pod")
    review.object["status"]["resourceClaimStatuses"].append({"name": "second", "resourceClaimName": "second"})
    admitted = asyncio.create_task(site.admit(review))
    await site.bench.time.advance(0.1)

    await site.bench.put("resourceclaims", claim_for(THIRD, name="second"))

    assert _hint(await admitted) == "a"


async def test_review_gives_up_on_a_silent_watch_and_the_pod_gets_a_later_hint(site):
    with site.server.watches_delayed():
        review = site.create_from_template("pod")
        assert await _timed(site, review) == ("", 0.5)
        site.server.put("pods", review.object)

    assert await site.hint("pod") == "a"


async def test_review_does_not_wait_for_a_watch_that_has_failed(site):
    site.server.failures |= {"watch pods": 503, "list pods": 503}
    await site.bench.time.advance(301)

    assert await _timed(site, site.create_from_template("pod")) == ("", 0)


async def test_update_that_is_never_stored_nominates_nothing_and_frees_its_room(site):
    """Cluster Autoscaler fails on a nominated pod that names no claim."""
    assert _hint(await site.admit(site.create_from_template("rejected", MOST))) == "a"

    await site.bench.time.advance(11)

    assert (await site.hint("rejected"), site.server.requests.count("patch pods")) == ("", 0)
    assert await site.early_hint("next", MOST) == "a"


async def test_dry_run_takes_no_room(site):
    assert _hint(await site.admit(replace(site.create_from_template("dry", MOST), is_dry_run=True))) == ""

    assert await site.early_hint("next", MOST) == "a"


async def test_review_of_an_outdated_version_gets_no_hint_and_its_retry_does(site):
    outdated = site.create_from_template("pod")
    site.report("pod", phase="Pending")
    await site.bench.settle()

    assert [await _timed(site, outdated), await _timed(site, site.naming_review("pod"))] == [("", 0), ("a", 0)]


async def test_nomination_of_another_client_stays(site):
    site.create_from_template("pod")
    site.report("pod", nominatedNodeName="b")
    review = site.naming_review("pod")

    assert await site.admit(review) == review.object


async def test_review_is_answered_while_all_writers_wait_for_the_api_server(site):
    await site.add_node("c", gpus=8)
    site.server.failures["patch pods"] = 503
    assert [await site.queue(f"late-{number}", nodeSelector={"name": "c"}) for number in range(4)] == [""] * 4

    assert await _timed(site, site.create_from_template("pod", **ON_A)) == ("a", 0)
