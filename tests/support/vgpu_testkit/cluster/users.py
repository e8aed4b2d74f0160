"""Clients of a test cluster with other permissions than the administrator's."""

from urllib.parse import urlsplit

from vgpu_simulator.cluster.api import Api, ApiError, Object
from vgpu_simulator.cluster.certificates import Identity
from vgpu_simulator.cluster.kubernetes import Cluster


def client_of(cluster: Cluster, user: str) -> Api:
    """A client with this user name, which can also be that of a service account."""
    name, certificates = user.replace(":", "-"), cluster.certificates
    certificates.make((Identity(name=name, user=user),))
    files = {"authority": certificates.authority, "certificate": certificates.certificate(name), "key": certificates.key(name)}
    return Api(urlsplit(cluster.server).port, **{key: str(path) for key, path in files.items()})


def denial(api: Api, method: str, path: str, body: Object | None = None) -> str:
    """Why the API server rejects a dry run of this request, or "" if it does not."""
    content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    try:
        api.call(method, f"{path}?dryRun=All", body, content_type=content_type)
    except ApiError as error:
        return str(error)
    return ""
