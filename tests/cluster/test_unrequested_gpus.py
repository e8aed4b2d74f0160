"""On the installed product, only a claim lets a container keep the variable by which NVIDIA's runtime adds GPUs.

The handler `nvidia` is plain runc here. test_nvidia_runtime has NVIDIA's real runtime.
"""

from vgpu_simulator.cluster.api import Object
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Namespace, claim_spec, pod, request
from vgpu_testkit.containerd import vgpu_node

VARIABLE = "NVIDIA_VISIBLE_DEVICES"


def _container(name: str, devices: str = "all", **fields: object) -> Object:
    env = [{"name": VARIABLE, "value": devices}]
    return {"name": name, "image": vgpu_node.IMAGE, "command": ["/bin/sh", "-c", SLEEP], "env": env, **fields}


def test_containers_beside_a_share_lose_their_gpus_unless_they_are_agents(namespace: Namespace) -> None:
    document = pod(namespace.template(claim_spec(request("gpu", memory="4Gi", cores="20"))), restart="OnFailure")
    spec = document["spec"]
    spec["runtimeClassName"] = "nvidia"
    spec["volumes"] = [{"name": "sockets", "hostPath": {"path": "/var/lib/kubelet/pod-resources"}}]
    # If kubelet responds too late, a container keeps a value that a device plugin may have written. Then it must run again.
    spec["initContainers"] = [_container("init", "0", command=["/bin/sh", "-c", f"echo ${VARIABLE}; test ${VARIABLE} = void"])]
    spec["containers"] += [
        _container("sidecar"),
        _container("exporter", volumeMounts=[{"name": "sockets", "mountPath": "/sockets"}]),
        _container("privileged", securityContext={"privileged": True}),
    ]

    name = namespace.run(document)

    seen = {
        container: namespace.inside(name, "/bin/sh", "-c", f"echo ${VARIABLE}", container=container).strip()
        for container in ("sidecar", "exporter", "privileged")
    }
    assert seen == {"sidecar": "void", "exporter": "all", "privileged": "all"}
    assert namespace.vgpu.cluster.api.log("default", name, container="init") == "void\n"
    assert [share.memory_bytes for share in namespace.slices(name).values()] == [4 << 30]
    namespace.wait_event(name, f"container sidecar has {VARIABLE}=all but requests no GPU, so it gets none; to run on a GPU, add")


def test_pod_with_only_the_runtime_class_waits(namespace: Namespace) -> None:
    spec = {"runtimeClassName": "nvidia", "containers": [_container("main")]}

    name = namespace.create({"metadata": {"name": "class-only"}, "spec": spec})

    namespace.wait_event(name, "didn't match Pod's node affinity")
