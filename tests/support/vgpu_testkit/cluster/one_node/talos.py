"""The used machine with the layout of Talos. It is not Talos: its programs are those of every test cluster.

Source: siderolabs/talos, services/kubelet.go; siderolabs/extensions, nvidia-gpu/nvidia-container-toolkit.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from vgpu_simulator.cluster.vgpu import gpu_host
from vgpu_testkit.cluster.one_node.node import OneNode

VULKAN_ICD = "/etc/vulkan/icd.d/nvidia_icd.json"

_POD_SECURITY = {
    "apiVersion": "pod-security.admission.config.k8s.io/v1",
    "kind": "PodSecurityConfiguration",
    "defaults": {"enforce": "baseline", "audit": "restricted", "warn": "restricted"},
    "exemptions": {"namespaces": ["kube-system"]},
}
_LAYOUT = """set -e
mount --rbind {libraries} /usr/local/lib
mount -t tmpfs vgpu-mock /usr/local/lib/mock
mkdir /usr/local/lib/mock/bin /usr/local/lib/mock/proc {home}/local-bin {home}/bin
mount --bind {programs} /usr/local/lib/mock/bin
mount --bind {proc}/driver /usr/local/lib/mock/proc
ln -s ../lib/mock/bin/nvidia-smi {home}/local-bin
ln -s /usr/local/bin/nvidia-smi {home}/bin
mount -t overlay vgpu-tools -o lowerdir={home}/local-bin:/usr/local/bin /usr/local/bin
mount -t overlay vgpu-tools -o lowerdir={home}/bin:/usr/bin /usr/bin

umount /etc/vgpu-manager
rm -rf /etc/vgpu-manager /etc/OpenCL /etc/os-release
echo 'PRETTY_NAME="Talos (v1.14.0)"' >/etc/os-release
cp -a /etc {home}/etc
mkdir -p /etc/vulkan/icd.d
echo '{{"ICD": {{"library_path": "libGLX_nvidia.so.0"}}}}' >{icd}
mount -o remount,bind,ro /etc
"""
# kubelet's container has its own /etc and /var/lib, so it creates a DirectoryOrCreate there, and not on the node.
_KUBELET = """#!/bin/sh
exec unshare --mount --propagation unchanged sh -ec '
mount --make-private /etc
mount --bind {home}/etc /etc
mount --make-private /var/lib
mount -t tmpfs vgpu-kubelet /var/lib
mkdir /var/lib/kubelet
mount --bind {kubelet_root} /var/lib/kubelet
exec "$0" "$@"' {program} "$@"
"""


class TalosNode(OneNode):
    """Has a read-only /etc, kubelet with an /etc of its own, the driver below /usr/local, and Pod Security `baseline`."""

    @contextmanager
    def _furnished(self) -> Iterator[None]:
        gpu, machine = self._gpu, self.cluster.machine
        home = gpu.root / "talos"
        home.mkdir()
        paths = {"libraries": gpu.nvml_library.parent, "programs": gpu.smi.parent, "proc": gpu.proc_root}
        with gpu_host.without_driver(machine, gpu, dev=gpu.dev_root):
            gpu_host.run_on(machine, "sh", "-c", _LAYOUT.format(home=home, icd=VULKAN_ICD, **paths))
            try:
                self._enforce_baseline()
                self._move_kubelet_into_a_container()
                yield
            finally:  # `without_driver` unmounts the manager directory
                restore = "mount -o remount,bind,rw /etc && mkdir /etc/vgpu-manager && mount -t tmpfs none /etc/vgpu-manager"
                gpu_host.run_on(machine, "sh", "-c", restore)

    def _enforce_baseline(self) -> None:
        plugins = [{"name": "PodSecurity", "configuration": _POD_SECURITY}]
        file = self.cluster.root / "admission.json"
        file.write_text(
            json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": plugins})
        )
        process = self.cluster._processes["kube-apiserver"]
        arguments = (*process._component.arguments, f"--admission-control-config-file={file}")
        process._component = replace(process._component, arguments=arguments)
        self.cluster.restart("kube-apiserver")

    def _move_kubelet_into_a_container(self) -> None:
        cluster, home = self.cluster, self._gpu.root / "talos"
        kubelet, wrapper = cluster.machine.kubelet, home / "kubelet"
        wrapper.write_text(_KUBELET.format(home=home, kubelet_root=cluster.kubelet_root, program=kubelet._program))
        wrapper.chmod(0o755)
        kubelet._program = wrapper
        cluster.restart("kubelet")
        cluster.api.wait_for(
            f"/api/v1/nodes/{cluster.node_name}", lambda node: "Talos" in node["status"]["nodeInfo"]["osImage"], timeout_s=120
        )
