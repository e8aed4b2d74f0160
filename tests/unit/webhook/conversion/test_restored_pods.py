"""A converted pod that is created again, perhaps without its template, and the manifest that is applied over it."""

from typing import Any

import pytest

from vgpu_testkit.webhook.bare import legacy_converter
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.legacy import box, patched, pod
from vgpu_testkit.webhook.objects import creation, update
from vgpu_testkit.webhook.slices import H100, Object, gpu, slice_of
from vgpu_webhook.conversion.converter import LegacyConverter

pytestmark = pytest.mark.usefixtures("tenth_of_march")

TEMPLATES = "resourceclaimtemplates"
MARK = "manager.nvidia.com/old-names"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
ON_NODE_A = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["node-a"]}]}


@pytest.fixture
async def mutator(bench: Bench) -> LegacyConverter:
    bench.server.put("namespaces", {"metadata": {"name": "lab"}})
    bench.server.put("resourceslices", slice_of("node-a", gpu(0, H100)))
    await bench.start_view()
    found = legacy_converter(bench.api, bench.view, unit_mib=1)
    await bench.start({"old names": found.serve(is_installed=lambda: True)})
    return found


def manifest(*containers: Object, **spec: Any) -> Object:
    document = pod(*containers or [box(gpu=1, gpumem=4096)], **spec)
    document["metadata"]["namespace"] = "lab"
    return document


async def created(mutator: LegacyConverter, document: Object) -> Object:
    return patched(document, (await mutator.mutate(creation("pods", document))).patch)


def templates(bench: Bench) -> dict[str, Object]:
    return {name: bench.server.get(TEMPLATES, name, "lab")["spec"] for name in bench.server.names(TEMPLATES)}


async def backed_up(bench: Bench, mutator: LegacyConverter, document: Object) -> tuple[Object, dict[str, Object]]:
    """The converted pod and its templates, none of which is in the cluster."""
    converted, before = await created(mutator, document), templates(bench)
    for name in before:
        bench.server.delete(TEMPLATES, name, "lab")
    return converted, before


@pytest.mark.parametrize(
    "document",
    [
        manifest(box(gpu=1), schedulerName="hami-scheduler"),
        manifest(box(vgpu_number=1), box("whole", gpu=1)),
        manifest(box(gpu=2, gpumem_percentage=50), annotations={"nvidia.com/use-gputype": "H100"}),
        manifest(box(vgpu_number=1, vgpu_memory=1024), box("second", vgpu_number=1, vgpu_cores=30)),
        manifest(initContainers=[box("load", gpu=1, gpumem=8192)]),
        manifest(resourceClaims=[{"name": "main", "resourceClaimTemplateName": "nic"}]),
    ],
)
async def test_missing_templates_are_recreated_as_they_were(bench: Bench, mutator: LegacyConverter, document: Object) -> None:
    converted, before = await backed_up(bench, mutator, document)

    await bench.put("pods", converted)
    await bench.time.advance(4)
    assert templates(bench) == {}, "the restore gets time to create them"
    await bench.time.advance(7)

    assert templates(bench) == before


async def test_template_of_an_earlier_day_keeps_its_name(bench: Bench, mutator: LegacyConverter) -> None:
    converted, _ = await backed_up(bench, mutator, manifest())
    converted["spec"]["resourceClaims"][0]["resourceClaimTemplateName"] = "vgpu-0123456789abcdef"

    await bench.put("pods", converted)
    await bench.time.advance(11)

    assert list(templates(bench)) == ["vgpu-0123456789abcdef"]


async def test_template_is_recreated_once_the_api_server_accepts_it(bench: Bench, mutator: LegacyConverter) -> None:
    converted, before = await backed_up(bench, mutator, manifest(box(gpu=1, gpumem_percentage=50)))
    bench.server.failures[f"create {TEMPLATES}"] = 403
    await bench.put("pods", converted)
    await bench.time.advance(30)
    assert templates(bench) == {}

    bench.server.failures.clear()
    await bench.time.advance(60)

    assert templates(bench) == before


@pytest.mark.parametrize("record", ["", "[]", '{"main": {"nvidia.com/gpumem": []}}', '{"other": {"nvidia.com/gpumem": "4096"}}'])
async def test_pod_with_an_invalid_record_gets_no_template(bench: Bench, mutator: LegacyConverter, record: str) -> None:
    converted, _ = await backed_up(bench, mutator, manifest())
    converted["metadata"]["annotations"][MARK] = record

    await bench.put("pods", converted)
    await bench.time.advance(30)

    assert templates(bench) == {}


async def test_no_template_is_created_in_a_namespace_that_opted_out(bench: Bench, mutator: LegacyConverter) -> None:
    converted, _ = await backed_up(bench, mutator, manifest())
    await bench.put("namespaces", {"metadata": {"name": "lab", "labels": {"manager.nvidia.com/webhook": "off"}}})

    await bench.put("pods", converted)
    await bench.time.advance(30)

    assert templates(bench) == {}


async def test_generated_claims_are_excluded_from_backups(bench: Bench, mutator: LegacyConverter) -> None:
    await created(mutator, manifest())

    assert [template["metadata"]["labels"] for template in templates(bench).values()] == [
        {"velero.io/exclude-from-backup": "true"}
    ]


async def test_pod_that_is_created_from_its_stored_form_goes_through_the_scheduler(mutator: LegacyConverter) -> None:
    stored = await created(mutator, manifest())
    stored["spec"]["nodeName"] = "node-a"

    assert (await created(mutator, stored))["spec"] == (await created(mutator, manifest(nodeName="node-a")))["spec"]


@pytest.mark.parametrize("spec", [{}, {"initContainers": [box("load", gpu=1, gpumem=1024)]}])
async def test_manifest_that_replaces_the_pod_keeps_its_claims_and_its_record(mutator: LegacyConverter, spec: Object) -> None:
    stored = await created(mutator, manifest(**spec))

    answer = await mutator.mutate(update("pods", new=manifest(**spec), old=stored))

    assert patched(manifest(**spec), answer.patch) == stored


def sent_by_client(document: Object, **spec: Any) -> Object:
    """The pod as the API server presents it to admission, if a client has sent its annotations and these fields."""
    fields = {
        "f:metadata": {"f:annotations": {f"f:{key}": {} for key in document["metadata"]["annotations"]}},
        "f:spec": {f"f:{key}": {} for key in spec},
    }
    return {"metadata": document["metadata"] | {"managedFields": [{"fieldsV1": fields}]}, "spec": document["spec"] | spec}


def required_terms(document: Object) -> list[Object]:
    nodes = document["spec"].get("affinity", {}).get("nodeAffinity", {})
    return list(nodes.get(REQUIRED, {}).get("nodeSelectorTerms", ()))


@pytest.mark.parametrize("own", [[], [{"matchExpressions": [{"key": "zone", "operator": "Exists"}]}], [ON_NODE_A]])
async def test_restore_that_drops_the_node_name_also_drops_the_affinity_made_of_it(
    mutator: LegacyConverter, own: list[Object]
) -> None:
    affinity = {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": own}}} if own else {}
    stored = await created(mutator, manifest(nodeName="node-a", affinity=affinity))

    restored = await created(mutator, sent_by_client(stored))

    assert required_terms(restored) == own
    assert list(restored["metadata"]["annotations"]) == [MARK]


async def test_restored_pod_drops_the_affinity_although_its_first_manager_sent_the_node_name(mutator: LegacyConverter) -> None:
    stored = await created(mutator, manifest(nodeName="node-a"))
    restored = sent_by_client(stored)
    restored["metadata"]["managedFields"].append({"fieldsV1": {"f:spec": {"f:nodeName": {}}}})

    assert required_terms(await created(mutator, restored)) == []


async def test_reinvocation_keeps_the_affinity_for_a_node_name_that_another_webhook_has_set(mutator: LegacyConverter) -> None:
    document = sent_by_client(manifest())
    document["spec"]["nodeName"] = "node-a"

    assert required_terms(await created(mutator, await created(mutator, document))) == [ON_NODE_A]


async def test_only_a_pod_with_a_generated_claim_has_its_node_name_moved_to_the_annotation(mutator: LegacyConverter) -> None:
    with_share = await created(mutator, manifest(nodeName="node-a"))
    without = await created(mutator, await created(mutator, manifest(box(gpu=0, gpumem=4096), nodeName="node-a")))

    assert with_share["metadata"]["annotations"]["manager.nvidia.com/old-names-node"] == "node-a"
    assert (without["spec"]["nodeName"], required_terms(without)) == ("node-a", [])


async def test_reinvocation_keeps_the_affinity_for_the_node_name(mutator: LegacyConverter) -> None:
    first = await created(mutator, sent_by_client(manifest(), nodeName="node-b"))
    copy = await created(mutator, sent_by_client(first, nodeName="node-a"))

    assert required_terms(copy) == [ON_NODE_A]
    assert [await created(mutator, document) for document in (first, copy)] == [first, copy]


@pytest.mark.parametrize("node", ["", "node-a"])
async def test_manifest_with_a_node_name_is_accepted_for_a_pod_that_packing_has_steered(
    mutator: LegacyConverter, node: str
) -> None:
    stored = await created(mutator, manifest(nodeName="node-a"))
    stored["spec"]["affinity"]["podAffinity"] = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1}]}
    stored["spec"]["nodeName"] = node

    changed = patched(stored, (await mutator.mutate(update("pods", new=manifest(nodeName="node-a"), old=stored))).patch)

    assert (required_terms(changed), changed["spec"]["nodeName"]) == ([ON_NODE_A], node)
