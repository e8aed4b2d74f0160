"""The annotations of a claim that define how the compute limits of its shares are applied: fixed, balance or none."""

from vgpu_kube.documents import JsonObject
from vgpu_state import driver, ids
from vgpu_state.claims import ComputePolicy

POLICY_ANNOTATION = "/vgpu-compute-policy"  # the end of the annotation's key; each installation chooses its own domain before it
CORES_OMITTED = f"{driver.NAME}/cores-omitted"
"""With the value "true": the container set no cores, so the claim's `cores` is only a reservation.

The webhook writes it beside the policy `balance`. The amount and the policy do not show this:
HAMi's `gpucores: 10` converts to the same ones.
"""

_MAX_REMARKS = 4  # an object has room for thousands of annotations, and each remark is an Event


def read_policy(metadata: JsonObject) -> tuple[ComputePolicy, tuple[str, ...]]:
    """The compute policy that the annotations name, and a remark for each of the first unknown ones.

    Of several policies, the strictest wins. An unknown policy counts as FIXED, as it does upstream, because that policy affects
    the GPU's other users least.
    """
    values = {key: value for key, value in metadata.inner("annotations").doc.items() if key.endswith(POLICY_ANNOTATION)}
    known = [policy for policy in ComputePolicy if policy.value in values.values()]
    unknown = sorted(key for key, value in values.items() if value not in list(ComputePolicy))
    remarks = tuple(
        f"annotation {key} is {ids.shown(str(values[key]))}; expected one of {', '.join(ComputePolicy)}: defaulting to "
        f"{ComputePolicy.FIXED}"
        for key in unknown[:_MAX_REMARKS]
    )
    return ComputePolicy.FIXED if remarks or not known else known[0], remarks


def has_omitted_cores(metadata: JsonObject) -> bool:
    """Whether the claim is marked as that of a container without cores."""
    return metadata.inner("annotations").doc.get(CORES_OMITTED) == "true"
