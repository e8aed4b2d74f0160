"""Extension claims, companion pods and the hotplug device, as the API server shows them."""

from vgpu_testkit.kubectl.documents import NOTEBOOK_UID, Object, claim, waiting_claim

TARGET_UID = NOTEBOOK_UID
HOTPLUG_DEVICE = {"name": "hotplug", "allowMultipleAllocations": True, "attributes": {"type": {"string": "hotplug"}}}
_IS_HOTPLUG = "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'hotplug'"
HOTPLUG_CLASS = {"metadata": {"name": "vgpu-hotplug"}, "spec": {"selectors": [{"cel": {"expression": _IS_HOTPLUG}}]}}


def extension_config(**changes: object) -> Object:
    """The configuration entry that extends container main of pod notebook."""
    target = {"pod": "notebook", "podUID": TARGET_UID, "container": "main"}
    parameters = {"apiVersion": "manager.nvidia.com/v1", "kind": "Extension", **target, **changes}
    return {"opaque": {"driver": "manager.nvidia.com", "parameters": parameters}}


def extension_claim(name: str, *, gpu: int = 3, gib: int = 4, cores: int = 5, **changes: object) -> Object:
    """An allocated extension, reserved for the companion of the same name."""
    found = claim(name, name, device=f"vgpu-{gpu}", gib=gib, cores=cores)
    found["spec"] = waiting_claim(memory=f"{gib}Gi", cores=str(cores))["spec"]
    devices, pinned = found["spec"]["devices"], f"device.attributes['manager.nvidia.com'].uuid == 'gpu-{gpu:04}'"
    devices["requests"][0]["exactly"]["selectors"] = [{"cel": {"expression": pinned}}]
    devices["config"] = [extension_config(**changes)]
    found["status"]["allocation"]["devices"]["config"] = [{"source": "FromClaim", **extension_config(**changes)}]
    return found


def pod_with(name: str, *claims: str, node: str = "node-a") -> Object:
    """A pod whose container main uses these claims. Without a node it is Pending."""
    return {
        "metadata": {"namespace": "default", "name": name, "uid": TARGET_UID},
        "spec": {
            "nodeName": node,
            "resourceClaims": [{"name": claim_name, "resourceClaimName": claim_name} for claim_name in claims],
            "containers": [
                {"name": "main", "image": "any", "resources": {"claims": [{"name": claim_name} for claim_name in claims]}}
            ],
        },
        "status": {"phase": "Running" if node else "Pending"},
    }
