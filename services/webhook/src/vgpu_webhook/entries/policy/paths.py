"""The secret paths of the webhook entries, which only the API server and the webhook know.

Every pod can reach the webhook's port, and could send admission requests. So each path begins with a random token, as in
`/1766471730-0f3a…/pods`. Its last segment is the first part of the entry's name, here of `pods.manager.nvidia.com`.

If a call gets no response, the API server shows its URL to the user. So a token is replaced soon after the webhook notices that,
and regularly, because it cannot notice a call that the network has dropped.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from urllib.parse import urlsplit, urlunsplit

from vgpu_kube.scheduling.defects import Release
from vgpu_webhook.admission import Document

_FAR_AHEAD = timedelta(days=1)
_PATH = re.compile(r"/(\d{1,12})-[0-9a-f]{32}/([a-z0-9-]+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Rotation:
    """When paths are replaced: those in `shown` at the age `shortest`, and all others at the age `longest`.

    A user can make a call fail at will, by cancelling a request. `shortest` limits the updates that this causes.
    """

    shortest: timedelta = timedelta(minutes=1)
    longest: timedelta = timedelta(minutes=10)
    shown: frozenset[str] = frozenset()


DAILY = Rotation(longest=timedelta(days=1))
"""What a replica needs before it serves. One that cannot replace younger paths is better than no webhook."""


def plan_rotation(release: Release | None, shown: frozenset[str]) -> Rotation:
    """Returns the rotation for API servers of this release. Up to 1.35, they keep a connection pool for each path, for ever.

    Source: kubernetes/kubernetes#125818; k8s.io/client-go, the feature ClientsAllowTLSCacheGC.
    """
    if release is not None and release < (1, 36, 0):
        return Rotation(shortest=timedelta(hours=1), longest=timedelta(days=1), shown=shown)
    return Rotation(shown=shown)


def is_secret_path(path: str) -> bool:
    """Returns whether the path has the form of a secret one."""
    return _PATH.fullmatch(path) is not None


def secret_paths(configuration: Document) -> Mapping[str, str]:
    """Returns the subject, such as `pods`, of each secret path in a webhook configuration."""
    matches = (_PATH.fullmatch(_path(entry["clientConfig"])) for entry in configuration.get("webhooks") or ())
    return {path[0]: path[2] for path in matches if path}


def with_secret_paths(configuration: Document, now: datetime, random_hex: str, rotation: Rotation = Rotation()) -> Document:
    """Returns the configuration with a valid secret path in each entry. Valid paths stay, so it may be unchanged.

    `random_hex` has 32 unpredictable hexadecimal digits.
    """
    token = f"{now.timestamp():.0f}-{random_hex}"
    before = configuration.get("webhooks") or []
    after = [_secret(entry, token, now, rotation) for entry in before]
    return configuration if after == before else {**configuration, "webhooks": after}


def _secret(entry: Document, token: str, now: datetime, rotation: Rotation) -> Document:
    subject, client = entry["name"].partition(".")[0], entry["clientConfig"]
    path = _PATH.fullmatch(_path(client))
    if path and path[2] == subject:
        age = timedelta(seconds=now.timestamp() - int(path[1]))
        # A path from a clock that was far ahead would otherwise not be replaced in time.
        if -_FAR_AHEAD < age < rotation.longest and (path[0] not in rotation.shown or abs(age) < rotation.shortest):
            return entry
    return {**entry, "clientConfig": _with_path(client, f"/{token}/{subject}")}


def _path(client: Document) -> str:
    """Returns the path in a `clientConfig`, which has a Service, or a URL for a webhook outside the cluster."""
    return client["service"].get("path") or "" if "service" in client else urlsplit(client["url"]).path


def _with_path(client: Document, path: str) -> Document:
    if "service" in client:
        return {**client, "service": {**client["service"], "path": path}}
    return {**client, "url": urlunsplit(urlsplit(client["url"])._replace(path=path))}
