"""`WebhookEntries` maintains the CA bundle and the secret paths in our webhook configurations."""

import asyncio
import base64

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import webhook_configuration
from vgpu_testkit.webhook.served import new_pair
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.entries.entries import WebhookEntries

VALIDATING, MUTATING = "validatingwebhookconfigurations", "mutatingwebhookconfigurations"
API_SERVER, TENANT = "10.0.0.1", "10.244.1.7"
AUTHORITY = new_pair().authority


@pytest.fixture(autouse=True)
def applied(bench: Bench) -> None:
    bench.server.put(VALIDATING, webhook_configuration("pods", "claims"))


async def start(bench: Bench) -> WebhookEntries:
    entries = WebhookEntries(bench.api, release=lambda: None)
    await bench.start(entries.background())
    return entries


def clients(bench: Bench, resource: str = VALIDATING) -> list[Object]:
    return [entry["clientConfig"] for entry in bench.server.get(resource, "vgpu-manager")["webhooks"]]


def path_of_pods(bench: Bench) -> str:
    return str(clients(bench)[0]["service"]["path"])


async def test_every_webhook_gets_the_ca_bundle_and_a_path_that_all_replicas_serve(bench: Bench) -> None:
    bench.server.put(MUTATING, webhook_configuration("old-names"))
    foreign = bench.server.put(VALIDATING, webhook_configuration("pods", name="gatekeeper"))
    replicas = await asyncio.gather(start(bench), start(bench))

    await replicas[0].publish_authority(AUTHORITY)

    found = clients(bench) + clients(bench, MUTATING)
    assert [base64.b64decode(client["caBundle"]) for client in found] == [AUTHORITY] * 3
    for replica in replicas:
        assert [await replica.subject_at(client["service"]["path"], API_SERVER) for client in found] == [
            "pods",
            "claims",
            "old-names",
        ]
        assert (replica.fault, replica.update_error) == (None, "")
    assert bench.server.get(VALIDATING, "gatekeeper") == foreign


async def test_packing_configuration_is_maintained_beside_that_for_legacy_names(bench: Bench) -> None:
    bench.server.put(MUTATING, webhook_configuration("old-names"))
    entries = await start(bench)
    await entries.publish_authority(AUTHORITY)
    assert not entries.has_subject("packing")

    await bench.put(MUTATING, webhook_configuration("packing", name="vgpu-manager-packing"))

    (client,) = (entry["clientConfig"] for entry in bench.server.get(MUTATING, "vgpu-manager-packing")["webhooks"])
    assert base64.b64decode(client["caBundle"]) == AUTHORITY
    assert await entries.subject_at(client["service"]["path"], API_SERVER) == "packing"
    assert await entries.subject_at(clients(bench, MUTATING)[0]["service"]["path"], API_SERVER) == "old-names"
    assert entries.has_subject("packing")


async def test_correct_configuration_is_not_rewritten(bench: Bench) -> None:
    await (await start(bench)).publish_authority(AUTHORITY)
    await bench.settle()
    bench.server.requests.clear()

    await bench.time.advance(11)

    assert bench.server.requests == []


@pytest.mark.parametrize("path", ["/pods", f"/1766471730-{'0' * 32}/pods"])
async def test_guessed_path_is_not_served(bench: Bench, path: str) -> None:
    assert await (await start(bench)).subject_at(path, API_SERVER) is None


async def test_replaced_configuration_is_repaired_and_its_earlier_paths_are_served_for_30_s(bench: Bench) -> None:
    entries = await start(bench)
    await entries.publish_authority(AUTHORITY)
    paths = [path_of_pods(bench)]

    for _ in range(3):
        await bench.put(VALIDATING, webhook_configuration("pods"))
        paths.append(path_of_pods(bench))

    assert base64.b64decode(clients(bench)[0]["caBundle"]) == AUTHORITY
    assert [await entries.subject_at(path, API_SERVER) for path in paths] == ["pods"] * 4
    await bench.time.advance(30)
    assert [await entries.subject_at(path, TENANT) for path in paths] == [None, None, None, "pods"]


async def test_review_at_a_new_path_waits_for_the_watch(bench: Bench) -> None:
    late = await start(bench)
    with bench.server.watches_delayed():
        bench.server.put(VALIDATING, webhook_configuration("pods"))
        await start(bench)
        subject = asyncio.create_task(late.subject_at(path_of_pods(bench), API_SERVER))
        await bench.time.advance(0.5)

    assert await subject == "pods"


async def test_conflict_is_resolved_without_the_watch_and_keeps_the_other_change(bench: Bench) -> None:
    entries = await start(bench)
    with bench.server.watches_delayed():
        bench.server.put(VALIDATING, webhook_configuration("reservations"))

        await entries.publish_authority(AUTHORITY)

        (client,) = clients(bench)
        assert base64.b64decode(client["caBundle"]) == AUTHORITY
        assert await entries.subject_at(client["service"]["path"], API_SERVER) == "reservations"


@pytest.mark.parametrize("verb", ["list", "update"])
async def test_replica_is_not_ready_until_it_has_updated_the_configurations(bench: Bench, verb: str) -> None:
    bench.server.failures[f"{verb} {VALIDATING}"] = 403
    entries = await start(bench)
    assert f"cannot {verb} {VALIDATING}" in str(entries.fault)

    bench.server.failures.clear()
    await bench.time.advance(5)

    assert (entries.fault, entries.update_error) == (None, "")


async def test_later_failure_is_reported_but_the_replica_stays_ready(bench: Bench) -> None:
    entries = await start(bench)
    bench.server.failures[f"update {VALIDATING}"] = 503

    await bench.put(VALIDATING, webhook_configuration("pods"))

    assert entries.fault is None
    assert "cannot update" in entries.update_error


async def test_silent_watch_does_not_cause_a_flood_of_updates(bench: Bench) -> None:
    with bench.server.watches_delayed():
        await start(bench)
        bench.server.requests.clear()

        await bench.time.advance(11)

        assert bench.server.requests.count(f"update {VALIDATING}") == 2  # one per poll


async def start_serving(bench: Bench) -> WebhookEntries:
    """Returns a replica that the API server has called, and whose paths are two minutes old and have not been shown."""
    entries = await start(bench)
    await entries.subject_at(path_of_pods(bench), API_SERVER)
    await bench.time.advance(185)
    return entries


@pytest.mark.parametrize("cause", ["another replica starts", "a call fails", "a new address calls"])
async def test_path_that_may_have_been_shown_expires_except_for_a_late_api_server(bench: Bench, cause: str) -> None:
    entries = await start_serving(bench)
    shown = path_of_pods(bench)

    if cause == "another replica starts":
        await start(bench)
    elif cause == "a call fails":
        entries.note_failure(API_SERVER)
    else:
        assert await entries.subject_at(shown, TENANT) == "pods"
    await bench.time.advance(36)

    assert await entries.subject_at(shown, TENANT) is None
    assert await entries.subject_at(shown.replace("pods", "claims"), TENANT) is None
    assert [await entries.subject_at(path, API_SERVER) for path in (shown, path_of_pods(bench))] == ["pods", "pods"]
    await bench.time.advance(560)
    assert await entries.subject_at(shown, API_SERVER) == "pods"
    await bench.time.advance(10)
    assert await entries.subject_at(shown, API_SERVER) is None


async def test_path_that_errors_show_until_a_new_replica_is_routed_to_expires_too(bench: Bench) -> None:
    entries = await start(bench)
    shown = path_of_pods(bench)

    await bench.time.advance(96)

    assert await entries.subject_at(shown, TENANT) is None


async def test_path_expires_after_ten_minutes_if_no_replica_has_noticed_a_failure(bench: Bench) -> None:
    entries = await start_serving(bench)
    shown = path_of_pods(bench)
    entries.note_failure(TENANT)
    await entries.subject_at(shown, API_SERVER)

    await bench.time.advance(470)
    assert path_of_pods(bench) == shown
    await bench.time.advance(50)

    assert await entries.subject_at(shown, TENANT) is None


@pytest.mark.parametrize(("release", "updates"), [((1, 36, 2), 5), ((1, 35, 4), 0)])
async def test_failing_calls_cause_one_update_a_minute_and_fewer_where_paths_cost_memory(
    bench: Bench, release: tuple[int, int, int], updates: int
) -> None:
    entries = WebhookEntries(bench.api, lambda: release)
    await bench.start(entries.background())
    await entries.subject_at(path_of_pods(bench), API_SERVER)
    before = len(bench.server.versions(VALIDATING))

    for _ in range(110):
        entries.note_failure(API_SERVER)
        await bench.time.advance(3)

    assert (len(bench.server.versions(VALIDATING)) - before, entries.update_error) == (updates, "")


async def test_replica_with_a_silent_watch_reads_the_paths_of_another(bench: Bench) -> None:
    late = await start_serving(bench)
    with bench.server.watches_delayed():
        before = path_of_pods(bench)
        await start(bench)
        assert path_of_pods(bench) != before

        assert await late.subject_at(path_of_pods(bench), API_SERVER) == "pods"


async def test_guesses_cause_one_read_in_five_seconds(bench: Bench) -> None:
    entries = await start_serving(bench)
    bench.server.requests.clear()

    for _ in range(9):  # each waits for a second
        await entries.subject_at(f"/1766471730-{'0' * 32}/pods", TENANT)

    assert bench.server.requests.count(f"list {VALIDATING}") == 2


async def test_replica_that_cannot_replace_working_paths_serves_them_and_reports_that(bench: Bench) -> None:
    await (await start(bench)).publish_authority(AUTHORITY)
    await bench.close()
    await bench.time.advance(700)
    bench.server.failures[f"update {VALIDATING}"] = 403

    entries = await start(bench)
    await entries.publish_authority(AUTHORITY)

    assert (entries.fault, await entries.subject_at(path_of_pods(bench), API_SERVER)) == (None, "pods")
    assert "cannot update" in entries.update_error
