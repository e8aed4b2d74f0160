"""The containers of the DaemonSet, as kubelet asks a container runtime for them: security context, mounts and image.

Host paths that are ours, kubelet's or the runtime's lead to a fake node. AppArmor profiles are left out: a test machine may have
none.
"""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from vgpu_simulator.pods import ContainerSpec, Mount, Seccomp

_KUSTOMIZE = Path(__file__).parents[4] / "deploy/kustomize"
_REAL = (Path("/usr"), Path("/sys/fs/cgroup"))  # the test machine's own
_PROFILES = {"RuntimeDefault": Seccomp.RUNTIME_DEFAULT, "Unconfined": Seccomp.UNCONFINED}


def containers(node_root: Path) -> dict[str, ContainerSpec]:
    """The containers by name, which sleep. Directories that the node lacks are made, as kubelet does."""
    pod = _pod("base")
    assert pod["hostPID"]
    volumes = {volume["name"]: _source(volume, node_root) for volume in pod["volumes"]}
    return {container["name"]: _container(container, pod["securityContext"], volumes) for container in pod["containers"]}


def library_set(node_root: Path, index: int = 0) -> ContainerSpec:
    """An init container of the installer, with its command and image. The first copies the library, the second installs it."""
    pod = yaml.safe_load((_KUSTOMIZE / "components/library-set/installer.yaml").read_text())["spec"]["template"]["spec"]
    init_container = pod["initContainers"][index]
    volumes = {volume["name"]: _source(volume, node_root) for volume in pod["volumes"]}
    return replace(
        _container(init_container, pod["securityContext"], volumes),
        image=init_container["image"],
        command=tuple(init_container["command"]),
    )


def _pod(directory: str) -> dict[str, Any]:
    pod: dict[str, Any] = yaml.safe_load((_KUSTOMIZE / directory / "daemonset.yaml").read_text())["spec"]["template"]["spec"]
    return pod


def _container(container: Mapping[str, Any], pod_context: Mapping[str, Any], volumes: Mapping[str, Path]) -> ContainerSpec:
    context = {**pod_context, **container["securityContext"]}
    capabilities = context["capabilities"]
    return ContainerSpec(
        name=container["name"],
        mounts=tuple(_mount(mount, volumes[mount["name"]]) for mount in container["volumeMounts"]),
        run_as_user=context["runAsUser"],
        run_as_group=context["runAsGroup"],
        readonly_rootfs=context["readOnlyRootFilesystem"],
        termination_log=container.get("terminationMessagePath", "/dev/termination-log"),
        add_capabilities=tuple(capabilities.get("add", ())),
        drop_capabilities=tuple(capabilities["drop"]),
        no_new_privileges=not context["allowPrivilegeEscalation"],
        seccomp=_PROFILES[context["seccompProfile"]["type"]],
    )


def _mount(mount: Mapping[str, Any], source: Path) -> Mount:
    return Mount(
        mount["mountPath"],
        source,
        readonly=mount.get("readOnly", False),
        readonly_below=mount.get("recursiveReadOnly") == "IfPossible",
        follows_host=mount.get("mountPropagation") == "HostToContainer",
    )


def _source(volume: Mapping[str, Any], node_root: Path) -> Path:
    """Where a volume is on the host. A projected volume has a token, as kubelet writes it."""
    if "emptyDir" in volume or volume.get("configMap", {}).get("optional"):
        empty: Path = node_root / "empty" / volume["name"]
        empty.mkdir(parents=True, exist_ok=True)
        return empty
    if "hostPath" not in volume:
        token: Path = node_root / "projected" / volume["name"] / "token"
        token.parent.mkdir(parents=True)
        token.touch(mode=volume["projected"]["defaultMode"])
        return token.parent
    path = Path(volume["hostPath"]["path"])
    if path in _REAL:
        return path
    source = node_root / path.relative_to("/")
    source.mkdir(parents=True, exist_ok=True)
    return source
