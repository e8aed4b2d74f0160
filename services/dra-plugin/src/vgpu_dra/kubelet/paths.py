"""The paths of the two sockets through which kubelet finds this driver, including those left by a previous dra-plugin.

The names are those of Kubernetes' helper library for DRA drivers. So drivers with and without that library find each other's
sockets.
Source: k8s.io/dynamic-resource-allocation, kubeletplugin/draplugin.go.
"""

import base64
import hashlib
import os
import uuid
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from vgpu_daemon import options, sockets
from vgpu_state import driver, ids
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import PodUid


@dataclass(frozen=True, slots=True, kw_only=True)
class KubeletPaths:
    """The paths of the DRA service socket and the registration socket.

    Each path is the same inside and outside the container, because kubelet dials the path that dra-plugin reports.
    """

    service: Path
    registration: Path

    @classmethod
    def below(cls, kubelet_dir: Path, *, pod_uid: PodUid | None) -> KubeletPaths:
        """Builds the paths under kubelet's directory.

        The names contain `socket_uid(pod_uid)`, if given, so that the two pods of a rolling update have different sockets.

        Raises:
            BadUsage: with kubelet's directory the path is too long for a unix socket.
        """
        plugin, registry = kubelet_dir / "plugins" / driver.NAME, kubelet_dir / "plugins_registry"
        uid = None if pod_uid is None else socket_uid(pod_uid)
        candidates = [registry / name for name in _registration_names(uid)]
        paths = cls(
            service=_service_path(plugin, uid),
            registration=next((path for path in candidates if sockets.fits(path)), candidates[-1]),
        )
        for path in (paths.service, paths.registration):
            sockets.check_path(path, option=options.KUBELET_DIR.name)
        return paths

    def inherited_from(self, paths: Iterable[str]) -> KubeletPaths | None:
        """Picks the previous dra-plugin's two sockets from `paths`. Returns None unless both are there.

        Their names may contain another pod's UID.
        """
        by_directory = {Path(path).parent: Path(path) for path in paths}
        service, registration = by_directory.get(self.service.parent), by_directory.get(self.registration.parent)
        return None if service is None or registration is None else KubeletPaths(service=service, registration=registration)

    def predecessors(self) -> Iterator[KubeletPaths]:
        """The sockets that other dra-plugins may have left here, found by the pod uids in the names of existing files.

        A registration socket may have only a hash in its name. Then the uid is in the name of its service socket.
        """
        names = (
            *_uids(self.service.parent, before="dra-", after=".sock"),
            *_uids(self.service.parent, before="", after=""),
            *_uids(self.registration.parent, before=f"{driver.NAME}-", after="-reg.sock"),
        )
        for pod_uid in dict.fromkeys((None, *names)):
            service = _service_path(self.service.parent, pod_uid)
            if service != self.service:
                for name in _registration_names(pod_uid):
                    yield KubeletPaths(service=service, registration=self.registration.with_name(name))


def socket_uid(pod_uid: str) -> PodUid:
    """Returns a hash of the pod's UID that has the form of a UID, by which other dra-plugins recognize the sockets.

    The UID itself is the key of dra-plugin's metrics, and kubelet shows a socket's path to tenants when a call fails.
    """
    return PodUid(str(uuid.UUID(bytes=hashlib.sha256(pod_uid.encode()).digest()[:16])))


def _uids(folder: Path, *, before: str, after: str) -> Iterator[PodUid]:
    try:
        names = os.listdir(folder)  # every Prepare runs this, and glob() takes several times as long
    except FileNotFoundError, NotADirectoryError, PermissionError:
        return
    for name in names:
        if name.startswith(before) and name.endswith(after):
            with suppress(MalformedInput):  # another driver's file, or a hash
                yield ids.parse_pod_uid(name.removeprefix(before).removesuffix(after))


def _service_path(folder: Path, pod_uid: PodUid | None) -> Path:
    """Returns the service socket's path. Under a long kubelet directory, such as MicroK8s's, only the bare UID fits."""
    if pod_uid is None:
        return folder / "dra.sock"
    usual = folder / f"dra-{pod_uid}.sock"
    return usual if sockets.fits(usual) else folder / pod_uid


def _registration_names(pod_uid: PodUid | None) -> tuple[str, ...]:
    """Returns the possible names of the registration socket, starting with the longest and most descriptive."""
    if pod_uid is None:
        return (f"{driver.NAME}-reg.sock",)
    return (
        f"{driver.NAME}-{pod_uid}-reg.sock",
        f"{driver.NAME}-{_short_hash(pod_uid, length=8)}-reg.sock",
        f"dra-{_short_hash(driver.NAME + chr(0) + pod_uid, length=16)}-reg.sock",
    )


def _short_hash(text: str, *, length: int) -> str:
    digest = hashlib.sha256(text.encode()).digest()[:length]
    return base64.urlsafe_b64encode(digest).rstrip(b"=").decode()
