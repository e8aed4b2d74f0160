"""Which fields of a pod its client has sent. Pure.

The API server updates `metadata.managedFields` before admission, so it lists neither what admission adds nor what it removes.

Source: k8s.io/apiserver pkg/endpoints/handlers/create.go
"""

from vgpu_kube.documents import Document, JsonObject


def sent_fields(pod: Document, *path: str, subresource: str = "") -> set[str]:
    """The keys below `path` in all field sets of the subresource. Keys have the form of FieldsV1, such as `f:spec`."""
    keys: set[str] = set()
    for entry in JsonObject(doc=pod).inner("metadata").entries("managedFields"):
        if (entry.text_or_none("subresource") or "") == subresource:
            fields = entry.inner("fieldsV1")
            for key in path:
                fields = fields.inner(key)
            keys.update(fields.doc)
    return keys


def sent_resources(pod: Document, container: str, field: str, *, subresource: str = "") -> set[str]:
    """The keys in a field of the container's `resources`, such as `limits` or `claims`."""
    paths = (("f:spec", kind, name_key(container), "f:resources", f"f:{field}") for kind in ("f:initContainers", "f:containers"))
    return {key for path in paths for key in sent_fields(pod, *path, subresource=subresource)}


def name_key(name: str) -> str:
    """The key of a container or claim in its list. Their names are DNS labels, which need no escaping."""
    return f'k:{{"name":"{name}"}}'
