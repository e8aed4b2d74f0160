"""Seeded random nodes, claims and pods, for comparing `why` with the scheduler."""

from dataclasses import replace
from random import Random

from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_testkit.dra.values import gpu_uuid, h100
from vgpu_testkit.dynamic_mig import dynamic_gpu, pool_settings, with_instance
from vgpu_testkit.kubectl.documents import Object
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, XID, claim_for, l4, pod_for, published, request, share, with_mig

_REPLICAS = "nvidia.com/gpu.shared"
_PROFILES = ("1g.10gb", "1g.10gb+me", "1g.20gb", "2g.20gb", "3g.40gb", "4g.40gb", "7g.80gb")
_SELECTORS = (
    f"{ATTRIBUTES}.productName == 'NVIDIA L4'",
    f"{ATTRIBUTES}.minor == 5",
    f"{ATTRIBUTES}.minor != 3",
    f"!({ATTRIBUTES}.minor in [2, 4]) || {ATTRIBUTES}.productName.endsWith('L4')",
    f"{ATTRIBUTES}['uuid'] == '{gpu_uuid(4).lower()}'",
    f"['h100', 'a100'].exists(word, {ATTRIBUTES}.productName.lowerAscii().contains(word))",
    f"cel.bind(gpu, {ATTRIBUTES}, gpu.cudaComputeCapability.isGreaterThan(semver('8.9.0')))",
    f"{ATTRIBUTES}.?profile.orValue('1g.10gb') == '1g.10gb'",
    "device.capacity['manager.nvidia.com'].memory.compareTo(quantity('30Gi')) < 0",
    "!has(device.attributes['example.com'].model) && device.attributes['resource.kubernetes.io'].numaNode == 1",
)
_CONSTRAINTS = (
    {"distinctAttribute": "manager.nvidia.com/uuid"},
    {"distinctAttribute": "resource.kubernetes.io/numaNode", "requests": ["r0"]},
    {"matchAttribute": "manager.nvidia.com/productName"},
    {"matchAttribute": "resource.kubernetes.io/numaNode"},
    {"matchAttribute": "manager.nvidia.com/parentUUID", "requests": ["r0"]},
)


def random_node(random: Random, name: str) -> Object:
    resources = {"cpu": "8", "pods": "110", _REPLICAS: random.choice("024")}
    spec = random.choices([{}, {"unschedulable": True}, {"taints": [{"key": "team", "effect": "NoSchedule"}]}], [10, 1, 2])[0]
    metadata = {"name": name, "labels": {"zone": random.choice("aab")}}
    return {"metadata": metadata, "spec": spec, "status": {"capacity": resources, "allocatable": resources}}


def random_slices(random: Random, node: Object) -> list[Object]:
    gpus = [random.choice([h100, h100, l4, l4, with_mig])(index) for index in range(random.randint(2, 4), 6)]
    settings = PublishSettings(
        ratios=Ratios(cores_percent=random.choice([100, 100, 200, 80]), memory_percent=random.choice([100, 50]))
    )
    tainted = [gpu for gpu in gpus if random.random() < 0.15]
    return published(node["metadata"]["name"], *gpus, tainted=tainted, settings=settings, uid=node["metadata"]["uid"])


def random_pod(random: Random, name: str) -> tuple[Object, list[Object]]:
    """A pod and its claims."""
    claims = [_claim(random, f"{name}-{number}") for number in range(random.choices([0, 1, 2], [2, 9, 1])[0])]
    limits = {"cpu": random.choice("00014")}
    if not claims or random.random() < 0.1:
        limits[random.choice([_REPLICAS, "deviceclass.resource.kubernetes.io/gpu-manager"])] = random.choice("112")
    tolerations = [{"key": "team", "operator": "Exists"}] if random.random() < 0.6 else []
    selector = {"zone": "a"} if random.random() < 0.15 else {}
    return pod_for(name, *claims, limits=limits, tolerations=tolerations, nodeSelector=selector), claims


def random_mig_slices(random: Random, node: Object) -> list[Object]:
    """Two GPUs with placements, of which some are blocked or unhealthy, and one with shares."""
    gpus = [dynamic_gpu(index, random.choice(["h100x8", "a100-80gbx1"])) for index in (0, 1)]
    gpus[1] = random.choice([gpus[1], with_instance(gpus[1], "2g.20gb", 2), replace(gpus[1], blocked_slices=frozenset({0}))])
    settings = pool_settings(
        random.choice(["mig: instances", f"mig: instances\nmigProfiles: {list(_PROFILES)}"]), has_admin_device=True
    )
    tainted = gpus[1:] if random.random() < 0.2 else []
    return published(node["metadata"]["name"], *gpus, h100(2), tainted=tainted, settings=settings, uid=node["metadata"]["uid"])


def random_mig_pod(random: Random, name: str) -> tuple[Object, list[Object]]:
    """A pod for up to three MIG devices, for five on one GPU, or for admin access. The scheduler's search for these is short."""
    counts = random.choice([[1], [1], [1], [1], [2], [1, 1], [1, 2], [1, 1, 1], [3, 1, 1], []])
    requests = [_mig_request(random) | {"count": count} for count in counts]
    requests = requests or [request(random.choice(["gpu-admin", "gpu-manager"]), allocationMode="All", adminAccess=True)]
    is_on_one_gpu = sum(counts) > 3 or (counts and random.random() < 0.3)
    constraints = [{"matchAttribute": "manager.nvidia.com/parentUUID"}] if is_on_one_gpu else []
    if counts == [1] and random.random() < 0.3:
        found = claim_for([requests[0], share(8, 10)], name=name)
    else:
        found = claim_for(*requests, constraints=constraints, name=name)
    return pod_for(name, found), [found]


def _mig_request(random: Random) -> Object:
    if random.random() < 0.3:
        return request("mig-manager", capacity={"requests": {"memory": random.choice(["5Gi", "10Gi", "19Gi", "20Gi", "80Gi"])}})
    return request("mig-manager", f"{ATTRIBUTES}.profile == '{random.choices(_PROFILES, [6, 1, 2, 3, 2, 2, 1])[0]}'")


def _claim(random: Random, name: str) -> Object:
    requests: list[Object | list[Object]] = [
        [_request(random), _request(random)] if random.random() < 0.2 else _request(random) | _rarely(random, adminAccess=True)
        for _ in range(random.choice([1, 1, 1, 2]))
    ]
    return claim_for(*requests, constraints=random.sample(_CONSTRAINTS, random.choice([0, 0, 0, 1])), name=name)


def _request(random: Random) -> Object:
    selectors = random.sample(_SELECTORS, random.choice([0, 0, 1]))
    kinds = [
        share(random.choice([1, 8, 11, 20, 39]), random.choice([10, 30, 50, 70]), *selectors),
        request("vgpu-manager", *selectors, capacity={"requests": random.choice([{"memory": "5G"}, {"cores": "31000m"}])}),
        request("gpu-manager", *selectors) | _rarely(random, capacity={"requests": {"memory": "40Gi"}}),
        request("mig-manager", *selectors),
    ]
    amounts: list[Object] = [{}, {"count": 2}, {"count": 3}, {"allocationMode": "All"}]
    tolerations = _rarely(random, tolerations=[{"key": XID.key, "operator": "Exists"}])
    return random.choices(kinds, [8, 2, 3, 1])[0] | random.choices(amounts, [14, 4, 1, 2])[0] | tolerations


def _rarely(random: Random, **fields: object) -> Object:
    return fields if random.random() < 0.1 else {}
