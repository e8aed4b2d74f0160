"""The defaults that a LimitRange adds to a resize request are removed again."""

from vgpu_webhook.conversion.policy.limit_ranges import without_defaults

GPU, MEMORY = "nvidia.com/gpu", "manager.nvidia.com/memory"


def pod(amounts):
    return {"spec": {"containers": [{"name": "main", "resources": {"limits": amounts, "requests": amounts}}]}}


def test_resize_keeps_a_stored_limit_that_equals_a_default():
    stored, resized = pod({"cpu": "1", GPU: "1"}), pod({"cpu": "2", GPU: "1", MEMORY: "8Gi"})

    assert without_defaults(resized, stored, frozenset({(GPU, "1"), (MEMORY, "8Gi")})) == pod({"cpu": "2", GPU: "1"})
