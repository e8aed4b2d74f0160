"""Claims, templates, pods and workloads get a warning for a GPU that they would waste."""

from functools import partial
from pathlib import Path

import pytest
import yaml

from vgpu_kube.extension import config_entry
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook import legacy
from vgpu_testkit.webhook.bare import claim_validator, legacy_converter
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, container, creation, devices, metadata, pod, template_of
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.config import parse_config
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator

EXAMPLES = {path.name: path.read_text() for path in (Path(__file__).parents[3] / "examples").glob("*.yaml")}
FROM_TEMPLATE = [{"name": "gpu", "resourceClaimTemplateName": "gpus"}]
PLAIN = {"name": "main"}


@pytest.fixture
async def validator(bench: Bench) -> PodValidator:
    network = {"selectors": [{"cel": {"expression": "device.driver == 'dra.net'"}}]}
    bench.server.put("deviceclasses", {"metadata": {"name": "nic"}, "spec": network})
    await bench.start_view()
    return PodValidator(ClaimFinder(bench.api, bench.view), bench.view, parse_config([], {}).containers)


def deployment(document: Object) -> Review:
    return creation("deployments", {"metadata": metadata("train"), "spec": {"template": document}})


async def warnings(validator: PodValidator, document: Object) -> tuple[str, ...]:
    """The warnings for the pod, which is admitted. A Deployment and a CronJob must get the same."""
    answer = await validator.validate_new_pod(creation("pods", document), planners=())
    cron_job = creation("cronjobs", {"metadata": metadata("train"), "spec": {"jobTemplate": {"spec": {"template": document}}}})
    assert answer == await validator.review_workload(deployment(document)) == await validator.review_workload(cron_job)
    return answer.warnings


@pytest.mark.parametrize(
    ("wanted", "fact"),
    [
        (devices("gpu-manager", memory="4Gi"), "request a takes a whole GPU: in the device class gpu-manager"),
        (devices("mig-manager", memory="4Gi"), "whole MIG device"),
        (devices("mig-manager", multiprocessors="14"), "whole MIG device"),
        (devices("mig-manager", cores="14"), "never be allocated"),
        ([devices(memory="4Gi", cores="10"), devices("gpu-manager", memory="4Gi")], "a/option-1 takes a whole GPU"),
        (devices(memory="4Gi"), "100 % of a GPU's compute"),
        (devices(cores="10"), "all of a GPU's memory"),
        (devices(cores="100"), None),
        (devices("gpu-manager"), None),
        (devices("gpu-manager", memory="4Gi") | {"adminAccess": True}, None),
        (devices("nic", memory="4Gi"), None),
    ],
)
async def test_request_that_takes_more_than_it_names(
    bench: Bench, validator: PodValidator, wanted: Object, fact: str | None
) -> None:
    document, of_claims = (
        await bench.put("resourceclaims", claim(a=wanted)),
        claim_validator(bench.view, larger_gpus_may_come=False),
    )
    expected = (Mentions(fact),) if fact else ()

    assert (await of_claims(creation("resourceclaims", document))).warnings == expected
    assert (await of_claims(creation("resourceclaimtemplates", template_of(document)))).warnings == expected
    assert await warnings(validator, pod(container())) == expected


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        (
            pod(PLAIN, resourceClaims=FROM_TEMPLATE),
            "claim gpu of template gpus: no container references it, so its GPU is reserved but idle; add it to resources.claims "
            "of a container, or remove it",
        ),
        (pod(container(request="a")), None),
        (pod(PLAIN), Mentions("claim lab/gpus", "unless another pod")),
        (pod(container(request="a"), resourceClaims=FROM_TEMPLATE), Mentions("no container references request b")),
        (
            pod(container(request="a"), initContainers=[container("i", request="b")]),
            Mentions("only init containers use request b"),
        ),
        (pod(PLAIN, resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "later"}]), Mentions("not found")),
        (pod(container(), resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "later"}]), None),
        (pod(container(request="a"), initContainers=[container("s", request="b", restartPolicy="Always")]), None),
    ],
)
async def test_gpu_that_no_container_uses(bench: Bench, validator: PodValidator, document: Object, expected: object) -> None:
    gpus = claim(a=devices(), b=[devices("mig-manager"), devices("gpu-manager")], c=devices("nic"))
    await bench.put("resourceclaims", gpus)
    await bench.put("resourceclaimtemplates", template_of(gpus))

    assert await warnings(validator, document) == ((expected,) if expected else ())


async def test_extensions_other_drivers_and_admin_access_need_no_container(bench: Bench, validator: PodValidator) -> None:
    extension = claim(a=devices(memory="1Gi", cores="1"))
    extension["spec"]["devices"]["config"] = [config_entry(pod="target", pod_uid=metadata("target")["uid"], container="main")]

    for document in (extension, claim(a=devices("nic")), claim(a=devices("gpu-manager") | {"adminAccess": True})):
        await bench.put("resourceclaims", document)
        assert await warnings(validator, pod(PLAIN)) == ()


async def test_unused_gpu_gets_its_warning_also_after_an_extension(bench: Bench, validator: PodValidator) -> None:
    extension = claim("more", a=devices(memory="1Gi", cores="1"))
    extension["spec"]["devices"]["config"] = [config_entry(pod="target", pod_uid=metadata("target")["uid"], container="main")]
    for document in (extension, claim(a=devices())):
        await bench.put("resourceclaims", document)
    entries = [{"name": name, "resourceClaimName": name} for name in ("more", "gpus")]

    assert await warnings(validator, pod(PLAIN, resourceClaims=entries)) == (Mentions("claim lab/gpus: no container references"),)


async def test_converted_pod_gets_no_advice_about_a_claim_that_its_author_never_wrote(
    bench: Bench, validator: PodValidator
) -> None:
    document = legacy.pod(legacy.box(gpucores=30)) | {"metadata": metadata("train")}
    answer = await legacy_converter(bench.api, bench.view, unit_mib=1).mutate(creation("pods", document))

    assert await warnings(validator, legacy.patched(document, answer.patch)) == ()


async def test_workload_is_admitted_with_the_errors_of_its_pods_as_warnings(bench: Bench, validator: PodValidator) -> None:
    await bench.put("resourceclaims", claim(a=devices()))
    old_names = legacy_converter(bench.api, bench.view, unit_mib=1)

    with_claim = await validator.review_workload(deployment(pod(container(request="typo"))))
    with_legacy_names = await old_names.review_workload(deployment(legacy.pod(legacy.box(gpumem="8Gi"))))

    assert (with_claim.errors, with_claim.warnings) == ((), (Mentions("its pods will be rejected", "typo"),))
    assert (with_legacy_names.errors, with_legacy_names.warnings) == ((), (Mentions("will be rejected", "8Gi"),))


@pytest.mark.usefixtures("validator")
async def test_legacy_workload_is_not_changed_and_hears_that_opt_out_labels_have_no_effect(bench: Bench) -> None:
    await bench.put("namespaces", {"metadata": {"name": "lab", "labels": {"hami.io/webhook": "ignore"}}})
    document = legacy.pod(legacy.box(gpumem=3000, gpucores=30)) | {
        "metadata": {"labels": {"vgpu-manager.io/ignore-webhook": "true"}}
    }

    answer = await legacy_converter(bench.api, bench.view, unit_mib=1).review_workload(deployment(document))

    assert answer.warnings == (Mentions("vgpu-manager.io/ignore-webhook"), Mentions("hami.io/webhook", "webhook=off"))
    assert answer == AdmissionResponse(warnings=answer.warnings)
    assert bench.server.names("resourceclaimtemplates") == []


@pytest.mark.parametrize("example", sorted(EXAMPLES))
async def test_shipped_example_gets_no_warning(bench: Bench, validator: PodValidator, example: str) -> None:
    of_claims = claim_validator(bench.view, larger_gpus_may_come=False)
    for document in yaml.safe_load_all(EXAMPLES[example]):
        resource = f"{document['kind'].lower()}s"
        document["metadata"] |= metadata(document["metadata"]["name"])

        assert (
            await (partial(validator.validate_new_pod, planners=()) if resource == "pods" else of_claims)(
                creation(resource, document)
            )
            == AdmissionResponse()
        )
        await bench.put(resource, document)
