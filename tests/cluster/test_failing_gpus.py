"""A GPU, its driver or a program fails under a Deployment. Each test follows the printed remedy, and the pod then works."""

import json
import re
import subprocess
from contextlib import suppress

import pytest

from vgpu_simulator.cluster.api import ApiError
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, claim_spec, only, pod, request
from vgpu_testkit.kubectl.live import wait_for_doctor, wait_for_output
from vgpu_testkit.messages import Mentions
from vgpu_testkit.nvidia.desktop import graphics_process

_GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000003"
_CUDA = 'result=$(echo allocate 5000 | cuda-shell); [ "$result" = ok ] || { echo "RuntimeError: $result"; exit 1; }'
_SERVE = "echo works; until rm /dev/shm/exit 2>/dev/null; do sleep 1; done; exit 1"
_SETTLE_S = 90.0
_HOST_PID = 5_000_000  # above the kernel's limit, so in no container


@pytest.fixture(scope="module")
def viewer(vgpu, tmp_path_factory):
    """The kubeconfig of a user with the role `view`."""
    cluster, path = vgpu.cluster, tmp_path_factory.mktemp("viewer") / "kubeconfig"
    config = json.loads(kubectl(cluster, "config", "view", "--minify", "--raw", "--output=json"))
    config["users"][0]["user"]["as"] = "viewer"
    path.write_text(json.dumps(config))
    kubectl(cluster, "create", "rolebinding", "failing-gpus", "--clusterrole=view", "--user=viewer")
    yield path
    kubectl(cluster, "delete", "rolebinding", "failing-gpus")


class Web:
    """The Deployment `web`, whose program allocates 5000 MiB of its share of 6Gi."""

    def __init__(self, namespace, viewer):
        self.namespace, self.cluster, self.node = namespace, namespace.vgpu.cluster, namespace.vgpu.stack.node
        self._viewer = viewer

    def create(self, script=_CUDA, *, selector="minor == 3", tolerations=(), **limits):
        share = only(request("gpu", memory="6Gi", cores="10"), selector)
        share["exactly"]["tolerations"] = list(tolerations)
        spec = pod(self.namespace.template(claim_spec(share)), Box(script=f"{script}; {_SERVE}"), restart="Always", grace_s=1)
        (container,) = spec["spec"]["containers"]
        container["resources"]["limits"] = limits
        labels = {"app": "web"}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec["spec"]}}
        self.cluster.api.create("/apis/apps/v1/namespaces/default/deployments", {"metadata": {"name": "web"}, "spec": spec})

    def wait_working(self, *, other_than=""):
        """Returns the name of its pod, once the program there has allocated its memory."""
        wait_until(lambda: self._working() - {other_than}, "the program works", timeout_s=_SETTLE_S)
        (name,) = self._working() - {other_than}
        return name

    def wait_status(self, words):
        """Waits until its pod's status has these words, which costs less than to poll `why`."""
        wait_until(lambda: words in json.dumps(self._pods()), f"the pod's status has {words}", timeout_s=_SETTLE_S)

    def why(self, *words):
        return wait_for_output(self.cluster, ("why", "deployment/web"), words, config=self._viewer, expected=0)

    def device(self, name):
        (result,) = self.namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
        return result["device"]

    def _pods(self):
        pods = self.namespace.pods().items()
        return {name: found for name, found in pods if name.startswith("web") and "deletionTimestamp" not in found["metadata"]}

    def _working(self):
        with suppress(ApiError):  # a container has not been created
            return {name for name in self._pods() if "works" in self.cluster.api.log("default", name)}
        return set()


@pytest.fixture
def web(namespace, viewer):
    """Afterwards the GPUs are as they were, also if the test has failed."""
    web = Web(namespace, viewer)
    gpus = json.loads(web.node.nvml_state.read_text())["gpus"]
    yield web
    web.node.update_nvml(lambda state: state.update(gpus=gpus, faults=[], events=[]))
    kubectl(web.cluster, "delete", "deployment/web", "--ignore-not-found", "--cascade=foreground", "--timeout=60s")


@pytest.fixture
def neighbor(namespace):
    """A working pod with a share of the same GPU. The test fails if it is stopped."""
    share = only(request("gpu", memory="1Gi", cores="10"), "minor == 3")
    name = namespace.run(pod(namespace.template(claim_spec(share)), Box(script=SLEEP)))
    yield name
    assert namespace.inside(name, "echo", "running") == "running\n"


def _change_gpu(node, **fields):
    node.update_nvml(lambda state: state["gpus"][3].update(fields))


def _reboot(vgpu, version, native):
    """Does to the driver what a reboot does. The services keep running."""
    vgpu.stack.node.unload_driver()
    vgpu.stack.node.load_driver(version, native=native)
    expected = {"version": version.replace(".0", ".")}
    wait_until(lambda: any(device["attributes"].get("driverVersion") == expected for device in vgpu.devices()), "it is in use")
    wait_until(lambda: not any(device.get("taints") for device in vgpu.devices()), "no taint is left", timeout_s=_SETTLE_S)


def test_container_that_lacks_main_memory_works_with_a_higher_limit(web):
    web.create(f"dd if=/dev/zero of=/dev/null bs=100M count=1 || exit; {_CUDA}", memory="64Mi")
    web.wait_status("OOMKilled")

    web.why("Container main ran out of main memory, not GPU memory (OOMKilled). Raise its limit `memory`, which is 64Mi")
    kubectl(web.cluster, "set", "resources", "deployment/web", "--limits=memory=256Mi")

    web.wait_working()


def test_crash_loop_on_an_unhealthy_gpu_ends_when_its_pod_is_deleted(web, namespace):
    web.create(selector="minor >= 3")
    first = web.wait_working()
    broken = web.device(first)
    uuid = _GPU[:-1] + broken[-1]
    web.node.break_gpu(uuid, 119)
    web.node.update_nvml(lambda state: state["faults"].append({"function": "cuInit", "gpu": uuid, "error": 999}))
    namespace.inside(first, "touch", "/dev/shm/exit")
    web.wait_status("XID 119")
    wait_until(lambda: namespace.pod(first)["status"]["containerStatuses"][0]["restartCount"] >= 2, "it fails again on that GPU")

    advice = web.why("XID 119", "exited with code 1")
    assert advice == Mentions("The GPU of container main is unhealthy: XID 119 was reported, which requires", f"pod {first}.")
    assert advice == Mentions("delete the pod, which stops all its containers")
    namespace.delete(first)

    assert web.device(web.wait_working(other_than=first)) != broken


def test_foreign_memory_is_named_instead_of_a_size_until_its_process_is_stopped(web, namespace, neighbor):
    _change_gpu(web.node, used_mib=78000, processes=[{"pid": _HOST_PID, "used_mib": 78000}])
    web.create()
    namespace.wait_event(neighbor, "in use outside all shares")

    advice = web.why("ran out of GPU memory", f"76.2 GiB of its GPU ({_GPU})", "A larger share does not help")
    assert "resize" not in advice
    wait_for_doctor(web.cluster, f"{_GPU}: 76.2 GiB", "stop those without a share, which ends their work", is_good=False)
    _change_gpu(web.node, used_mib=0, processes=[])

    web.wait_working()
    wait_for_doctor(web.cluster, is_good=True)


def test_share_gets_all_its_memory_beside_a_desktop(web, namespace, native):
    def published():
        slices = web.cluster.api.get("/apis/resource.k8s.io/v1/resourceslices")["items"]
        devices = (device for stored in slices for device in stored["spec"].get("devices", ()))
        return {device["name"]: device["capacity"]["memory"]["value"] for device in devices if "capacity" in device}

    before = published()
    with graphics_process(web.node, native, mib=600, gpu=3):
        wait_until(lambda: published() != before, "less memory is published", timeout_s=_SETTLE_S)
        assert published() == before | {"vgpu-3": "80311Mi"}

        everything = only({"name": "gpu", "exactly": {"deviceClassName": "vgpu-manager"}}, "minor == 3")
        name = namespace.run(pod(namespace.template(claim_spec(everything)), Box(script=SLEEP)))

        assert namespace.inside(name, "sh", "-c", "echo allocate 80011 | cuda-shell") == "ok\n"  # its context has 300 MiB
        assert published() == before | {"vgpu-3": "80311Mi"}
    wait_until(lambda: published() == before, "all memory is published again", timeout_s=_SETTLE_S)


@pytest.mark.parametrize(("number", "mode"), [(2, "PROHIBITED"), (3, "EXCLUSIVE_PROCESS")])
def test_compute_mode_is_named_until_the_command_of_doctor_is_run(web, namespace, neighbor, number, mode):
    first_process = {"pid": namespace.processes(neighbor)[0], "used_mib": 300}
    _change_gpu(web.node, compute_mode=number, used_mib=300, processes=[first_process])
    web.create()
    namespace.wait_event(neighbor, mode)

    web.why(f"may have failed because the compute mode of its GPU ({_GPU}) is {mode}", "kubectl vgpu doctor")
    (arguments,) = re.findall(r"`nvidia-smi (.*?)`", wait_for_doctor(web.cluster, "which stops no process", is_good=False))
    subprocess.run([web.node.smi, *arguments.split()], env={"LD_PRELOAD": str(web.node.nvml_library)}, check=True)

    web.wait_working()
    wait_for_doctor(web.cluster, is_good=True)


def test_upgraded_packages_leave_a_pod_working_until_the_drain_and_the_reboot(web, namespace, native):
    """The toleration has no value, as for release 0.6.0, whose taint had none."""
    web.create(tolerations=[{"key": "manager.nvidia.com/gpu-lost", "effect": "NoSchedule"}])
    first, node = web.wait_working(), web.cluster.node_name
    web.node.replace_driver_files("570.10.01", native=native)
    web.wait_status("no longer match its loaded kernel module")

    advice = web.why("no longer match its loaded kernel module", "Keep the pod while it works")
    findings = wait_for_doctor(web.cluster, "gpu-lost driver-mismatch", "VgpuGpuUnhealthy", is_good=False)
    assert findings == Mentions("drain the node, which stops its pods, then reboot and uncordon it")
    assert re.findall("delete the|replace the GPU|is lost", advice + findings) == []
    assert namespace.inside(first, "sh", "-c", "echo allocate 100 | cuda-shell") == "ok\n"

    kubectl(web.cluster, "drain", node, "--pod-selector=app=web", "--timeout=60s")  # the webhook has no other node
    _reboot(namespace.vgpu, "570.10.01", native)
    kubectl(web.cluster, "uncordon", node)

    web.wait_working(other_than=first)
    kubectl(web.cluster, "scale", "deployment/web", "--replicas=0")
    _reboot(namespace.vgpu, "550.90.07", native)
