"""kube-scheduler's real DRA allocator, in each supported release, allocates the devices of every GPU model in every mode."""

import json
import subprocess

import pytest

from vgpu_dra.slices.policy.features import Features, derive_features, dry_run_slice
from vgpu_kube.scheduling.defects import parse_release
from vgpu_simulator.node import gpu_models
from vgpu_state.ids import NodeName
from vgpu_testkit.allocators import PROGRAMS, VERSIONS
from vgpu_testkit.dynamic_mig import nodes_by_mode
from vgpu_testkit.kubectl.documents import CLASSES, Object
from vgpu_testkit.kubectl.scheduling import claim_for, published, request, share

pytestmark = pytest.mark.schedulers

# How many MIG devices fit: on one GPU per profile, and of the smallest profile on one GPU.
_MIG_COUNTS = {"t4-16gb": (0, 0), "l40s": (0, 0), "rtx-pro-6000": (23, 4)}
_USUAL_MIG_COUNTS = (19, 7)
_ONE = {"allocationMode": "ExactCount", "count": 1}


def _question(model: str, mode: str, features: Features) -> Object:
    """A share, a whole GPU, and one MIG device more than fit."""
    gpus, settings = nodes_by_mode(model)[mode]
    slices = [
        resource_slice | {"metadata": {"name": resource_slice["metadata"]["generateName"]}}
        for resource_slice in published("node", *gpus, settings=settings, features=features)
    ]
    migs = [request("mig-manager", **_ONE)] * (_mig_count(model, mode, features) + 1)
    pods = [[claim_for(gpu_request)] for gpu_request in (share(4, 10, **_ONE), request("gpu-manager", **_ONE), *migs)]
    return {"node": "node", "slices": slices, "classes": CLASSES, "pods": pods}


def _mig_count(model: str, mode: str, features: Features) -> int:
    static, dynamic = _MIG_COUNTS.get(model, _USUAL_MIG_COUNTS)
    return {"static": static, "dynamic": dynamic if features.has_counters else 0}.get(mode, 0)


@pytest.mark.parametrize("version", VERSIONS)
def test_every_device_that_fits_is_allocated(version: str) -> None:
    release = parse_release(version)
    assert release is not None
    features = derive_features(release, dry_run_slice(NodeName("node"), version=release)["spec"])
    cases = [(model, mode) for model in gpu_models.NAMES for mode in nodes_by_mode(model)]
    questions = "".join(json.dumps(_question(model, mode, features)) for model, mode in cases)

    answers = subprocess.check_output([PROGRAMS / version], input=questions, text=True)

    for (model, mode), answer in zip(cases, answers.splitlines(), strict=True):
        first, *migs = (results[0]["device"] for results in json.loads(answer) if results)
        expected = "gpu-0" if mode == "whole" else "vgpu-0"
        assert (model, mode, first, len(migs)) == (model, mode, expected, _mig_count(model, mode, features))
