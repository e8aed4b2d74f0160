"""The configuration files of a private CRI-O. Pure text."""

from pathlib import Path

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.configuration import RUNTIME_HANDLERS, Cni, Places

STORAGE_OPTION = "overlay.skip_mount_home=true"
"""Without it, each user of the store mounts over it, and hides the mounts of a CRI-O in another mount namespace."""

# A test machine may be a container: its root lacks CAP_SYS_RESOURCE, so it can neither grant that nor lower an OOM score, and it
# has no hugetlb controller. containerd omits such settings, but CRI-O fails. So a script edits the specs for the OCI runtime.
_OCI_SCRIPT = """#!/bin/sh
for argument; do
  case $previous in
    --bundle) spec=$argument/config.json ;;
    --process) spec=$argument ;;
  esac
  previous=$argument
done
if [ -n "$spec" ] && grep -Eq 'CAP_SYS_RESOURCE|hugepageLimits|"oomScoreAdj": *-' "$spec"; then
  jq 'del(.linux.resources.hugepageLimits, (.process.oomScoreAdj | select(. < 0)), (.. | select(. == "CAP_SYS_RESOURCE")))' \\
    "$spec" >"$spec.new" && mv "$spec.new" "$spec" || exit
fi
exec "{runtime}" "$@"
"""


def render(places: Places, helpers: Path, *, nri: bool, request_timeout: str, cni: Cni | None) -> str:
    """The text of crio.conf. `helpers` is the folder with conmon and pinns. `request_timeout` is NRI's, as a Go duration."""
    root = places.root
    cni = cni or Cni(bin_dir=root / "cni/bin", conf_dir=root / "cni/conf")
    return f"""[crio]
root = "{root}/root"
runroot = "{root}/state"
storage_driver = "overlay"
storage_option = ["{STORAGE_OPTION}"]
log_dir = "{root}/logs"
version_file = "{root}/version"
clean_shutdown_file = "{root}/clean.shutdown"
[crio.api]
listen = "{places.socket}"
[crio.runtime]
cgroup_manager = "cgroupfs"
default_runtime = "{RUNTIME_HANDLERS[0]}"
cdi_spec_dirs = ["{places.cdi_dir}"]
hooks_dir = []
container_exits_dir = "{root}/exits"
container_attach_socket_dir = "{root}/attach"
namespaces_dir = "{root}/namespaces"
pinns_path = "{helpers}/pinns"
irqbalance_config_restore_file = "disable"
enable_criu_support = false
disable_hostport_mapping = true
{"".join(_handler(name, places, helpers) for name in RUNTIME_HANDLERS)}
[crio.image]
pause_image = "{image.BASE_IMAGE}"
pause_command = ""
signature_policy = "{root}/policy.json"
[crio.network]
network_dir = "{cni.conf_dir}"
plugin_dirs = ["{cni.bin_dir}"]
[crio.nri]
enable_nri = {str(nri).lower()}
nri_listen = "{places.nri_socket}"
nri_plugin_dir = "{root}/nri-plugins"
nri_plugin_config_dir = "{root}/nri-conf.d"
nri_plugin_request_timeout = "{request_timeout}"
"""


def oci_scripts(places: Places) -> dict[Path, str]:
    """The executables that the configuration names as the handlers' OCI runtimes, by path."""
    return {places.root / f"oci/{name}.sh": _OCI_SCRIPT.format(runtime=places.oci_runtime(name)) for name in RUNTIME_HANDLERS}


def _handler(name: str, places: Places, helpers: Path) -> str:
    # conmon is in the pod's cgroup, as on OpenShift.
    return f"""[crio.runtime.runtimes.{name}]
runtime_path = "{places.root}/oci/{name}.sh"
runtime_root = "{places.root}/oci/{name}"
monitor_path = "{helpers}/conmon"
monitor_cgroup = "pod"
"""
