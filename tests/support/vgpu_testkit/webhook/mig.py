"""Claims for MIG devices, and a webhook that knows nodes with dynamic MIG."""

from collections.abc import Iterable

from vgpu_testkit.webhook.bare import claim_validator
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, creation, devices
from vgpu_testkit.webhook.slices import DRIVER, Object
from vgpu_webhook.admission import AdmissionResponse

OURS = f"device.attributes['{DRIVER}']"
SAME_GPU = {"matchAttribute": f"{DRIVER}/parentUUID"}


def mig(profile: str = "", count: int = 1, **capacity: str) -> Object:
    return devices("mig-manager", selector=profile and f"{OURS}.profile == '{profile}'", count=count, **capacity)


def mig_claim(*requests: Object | list[Object], constraint: Object | None = None, name: str = "gpus") -> Object:
    """A claim with the requests r0, r1 and so on."""
    document = claim(name, **{f"r{number}": request for number, request in enumerate(requests)})
    document["spec"]["devices"]["constraints"] = [constraint] if constraint else []
    return document


async def publish(bench: Bench, slices: Iterable[Object]) -> list[Object]:
    """Stores dra-plugin's slices, and returns them when the watches have delivered them."""
    named = (resource_slice | {"metadata": {"name": resource_slice["metadata"]["generateName"]}} for resource_slice in slices)
    stored = [bench.server.put("resourceslices", resource_slice) for resource_slice in named]
    await bench.settle()
    return stored


async def validate(bench: Bench, document: Object, resource: str = "resourceclaims") -> AdmissionResponse:
    return await claim_validator(bench.view, larger_gpus_may_come=False)(creation(resource, document))
