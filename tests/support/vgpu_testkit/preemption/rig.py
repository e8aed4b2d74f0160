"""A real control plane with the controller as a process, under its own account and admission policy.

No kubelet runs. A thread stands in for it: it removes a terminating pod at the end of its grace period.
"""

import json
import os
import subprocess
import sys
import threading
import time
import uuid
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import yaml

from vgpu_kube import fields
from vgpu_kube.scheduling import defects, holds
from vgpu_placement.control_plane import RAISED_QPS, control_plane, free_port
from vgpu_simulator.cluster import config
from vgpu_simulator.cluster.api import Api, ApiError, Object
from vgpu_simulator.cluster.certificates import Identity
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, Programs, find_programs
from vgpu_simulator.polling import wait_until
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.scheduling import claim_for, published
from vgpu_testkit.logs.watched import watch_process
from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS

DRA = "/apis/resource.k8s.io/v1"
PLAIN = "nvidia.com/gpu"
TIMEOUT_S = 90
_KUSTOMIZE = Path(__file__).parents[4] / "deploy/kustomize"
_MANIFESTS = ("base/controller.yaml", "components/preemption/rbac.yaml", "components/preemption/admission.yaml")
_USER = "system:serviceaccount:vgpu-manager:vgpu-controller"


class Rig:
    """The control plane and the controller. `pods` has the last state of every pod by UID, and `removed` the deleted UIDs.

    `has_rules`: the scheduler obeys DeviceTaintRules, which are at `rules_path`.
    """

    def __init__(self, plane, stack) -> None:
        self.plane, self.api, self.pods, self.removed, self.bound_s = plane, plane.api, {}, set(), {}
        self.process: Any = None
        self.log, self.http = plane.root / "controller.log", f"127.0.0.1:{free_port()}"
        self._priorities = set()
        release = defects.parse_release(self.api.get("/version")["gitVersion"]) or ()
        self.has_rules = release >= (1, 36, 3)
        self.rules_version = f"resource.k8s.io/{'v1' if release >= (1, 37) else 'v1beta2'}"
        self.rules_path = f"/apis/{self.rules_version}/devicetaintrules"
        certificates = plane.certificates
        certificates.make((Identity(name="controller", user=_USER),))
        self.server = yaml.safe_load(plane.kubeconfig("admin").read_text())["clusters"][0]["cluster"]["server"]
        plane.kubeconfig("controller").write_text(config.kubeconfig(certificates, "controller", self.server))
        self.as_controller = self.client("controller")
        stack.callback(self.kill)
        self._watch_pods()

    def client(self, name):
        certificates = self.plane.certificates
        files = {
            "authority": certificates.authority,
            "certificate": certificates.certificate(name),
            "key": certificates.key(name),
        }
        return Api(urlsplit(self.server).port, **{key: str(path) for key, path in files.items()})

    def install(self, *files):
        for document in (document for file in files for document in yaml.safe_load_all((_KUSTOMIZE / file).read_text())):
            if document["kind"] != "Deployment":
                self.create(document)

    def install_preemption(self) -> None:
        self.install("namespace/namespace.yaml", "base/deviceclasses.yaml", *_MANIFESTS)
        self.api.patch(f"{DRA}/deviceclasses/gpu-manager", {"spec": {"extendedResourceName": PLAIN}})

    def create(self, document):
        """Creates an object of any kind, and returns its path."""
        version, kind, namespace = document["apiVersion"], document["kind"].lower(), document["metadata"].get("namespace")
        plural = kind[:-1] + "ies" if kind.endswith("y") else kind + ("es" if kind.endswith("s") else "s")
        path = f"/api{'s' * ('/' in version)}/{version}{f'/namespaces/{namespace}' if namespace else ''}/{plural}"
        return f"{path}/{self.api.create(path, document)['metadata']['name']}"

    def launch(self, *python_arguments):
        """Runs Python as the controller's account."""
        watch_process("controller", self.log)
        variables = {"KUBECONFIG": str(self.plane.kubeconfig("controller")), "VGPU_RUN_DIR": str(self.plane.root)}
        variables |= {"VGPU_PREEMPTION": "true", "VGPU_HTTP_LISTEN": self.http, **SERVICE_OPTIONS}
        with self.log.open("ab") as output:
            return subprocess.Popen([sys.executable, *python_arguments], env=os.environ | variables, stdout=output, stderr=output)

    def start(self, *python_arguments) -> None:
        """Starts the controller, and returns when it has listed the cluster."""
        starts = self.logged("preemption is active")
        self.process = self.launch(*(python_arguments or ("-m", "vgpu_controller")))
        wait_until(lambda: self.logged("preemption is active") > starts, "preemption is active", timeout_s=300)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def restart_api_server(self):
        """Kills the API server, and returns when it serves again."""
        process = self.plane._processes["kube-apiserver"]
        process.kill()
        process.launch()
        process.wait_healthy()
        for api in (self.api, self.as_controller):
            while api._idle:
                api._idle.pop().close()
        self._watch_pods()

    def run_controllers(self, *names):
        """Runs more of Kubernetes' controllers, in a second process."""
        self.plane._run(self.plane._client("kube-controller-manager", "admin", f"--controllers={','.join(names)}"))

    def logged(self, text) -> int:
        return self.log.read_text().count(text) if self.log.exists() else 0

    def priority_class(self, value, policy):
        if (name := f"{policy.lower()}-{value}") not in self._priorities:
            document = {"metadata": {"name": name}, "value": value, "preemptionPolicy": policy}
            try:
                self.api.create("/apis/scheduling.k8s.io/v1/priorityclasses", document)
            except ApiError as error:
                if error.status != HTTPStatus.CONFLICT:  # another thread has created it
                    raise
            self._priorities.add(name)
        return name

    def _watch_pods(self):
        version = self.api.get("/api/v1/pods?limit=1")["metadata"]["resourceVersion"]
        threading.Thread(target=self._follow_pods, args=(version,), daemon=True).start()

    def _follow_pods(self, version):
        with suppress(OSError, HTTPException, ValueError):  # the control plane has stopped
            for event in self.api.watch("/api/v1/pods", since=version, timeout_s=3600):
                metadata = (pod := event["object"])["metadata"]
                was_terminating = "deletionTimestamp" in self.pods.get(metadata["uid"], {}).get("metadata", {})
                if "nodeName" in pod["spec"]:
                    self.bound_s.setdefault(metadata["uid"], time.monotonic())
                self.pods[metadata["uid"]] = pod
                if event["type"] == "DELETED":
                    self.removed.add(metadata["uid"])
                elif metadata.get("deletionGracePeriodSeconds") and not was_terminating:
                    timer = threading.Timer(metadata["deletionGracePeriodSeconds"], self.finish, (pod,))
                    timer.daemon = True
                    timer.start()

    def finish(self, pod):
        with suppress(OSError, HTTPException):
            self.api.delete("/api/v1/namespaces/{namespace}/pods/{name}".format(**pod["metadata"]), grace_s=0)


class Site:
    """A namespace with nodes of its own, which have 16 CPUs and H100s with 79 GiB. Pods are known by their label `app`."""

    def __init__(self, rig, *nodes, gpus=1) -> None:
        self.rig, self.api, self.name = rig, rig.api, f"site-{uuid.uuid4().hex[:8]}"
        self.path, self._created, self._templates = f"/api/v1/namespaces/{self.name}", [], {}
        self.claims = f"{DRA}/namespaces/{self.name}/resourceclaims"
        self.api.create("/api/v1/namespaces", {"metadata": {"name": self.name}})
        with suppress(ApiError):
            self.api.create(f"{self.path}/serviceaccounts", {"metadata": {"name": "default"}})
        self.nodes = [self.add_node(node, gpus=gpus) for node in nodes]

    def add_node(self, short, *, gpus=1, publishing=None, **capacity) -> str:
        name = f"{self.name}-{short}"
        metadata = {"name": name, "labels": {"site": self.name, "short": short, "kubernetes.io/hostname": name}}
        node = self.api.create(
            "/api/v1/nodes", {"metadata": metadata, "status": {"capacity": {"pods": "50", "cpu": "16", **capacity}}}
        )
        self._created.append(f"/api/v1/nodes/{name}")
        if gpus:
            for document in published(name, *map(h100, range(gpus)), uid=node["metadata"]["uid"], settings=publishing):
                self.create(document)
        return name

    def create(self, document):
        self._created.append(path := self.rig.create(document))
        return path

    def pod(self, app, wanted, *, priority=0, on="", grace_s=1, cpu=1, container=None, **spec):
        """Returns a pod. `wanted` is a device request, PLAIN, other limits of its container, or None."""
        resources = {"requests": {"cpu": str(cpu)}}
        if wanted and "deviceClassName" in wanted:
            spec.setdefault("resourceClaims", [{"name": "gpu", "resourceClaimTemplateName": self._template(wanted)}])
            resources["claims"] = [{"name": "gpu"}]
        elif wanted:
            resources["limits"] = {PLAIN: "1"} if wanted == PLAIN else wanted
        spec |= {
            "containers": [{"name": "main", "image": "none", "resources": resources, **(container or {})}],
            "terminationGracePeriodSeconds": grace_s,
        }
        spec.setdefault("nodeSelector", {"site": self.name} | ({"short": on} if on else {}))
        spec.setdefault(
            "priorityClassName", self.rig.priority_class(priority, spec.get("preemptionPolicy", "PreemptLowerPriority"))
        )
        return {"metadata": {"labels": {"app": app}}, "spec": spec}

    def _template(self, wanted):
        if (key := json.dumps(wanted)) not in self._templates:
            name = self._templates[key] = f"template-{len(self._templates)}"
            template = {"metadata": {"name": name}, "spec": {"spec": claim_for(wanted)["spec"]}}
            self.api.create(f"{DRA}/namespaces/{self.name}/resourceclaimtemplates", template)
        return self._templates[key]

    def place(self, app, wanted, *, on, gpu, **options):
        """Creates a bound pod with its allocated claim, as the scheduler would. That takes a third of the writes."""
        node, entries = f"{self.name}-{on}", [{"name": "gpu", "resourceClaimName": app}]
        uid = self.api.get(self.submit(app, wanted, nodeName=node, resourceClaims=entries, **options))["metadata"]["uid"]
        metadata = {"name": app, "finalizers": ["resource.kubernetes.io/delete-protection"]}
        self.api.create(self.claims, {"metadata": metadata, "spec": claim_for(wanted)["spec"]})
        result = {"request": "r0", "driver": "manager.nvidia.com", "pool": node, "device": f"gpu-{gpu}"}
        if "capacity" in wanted:
            result |= {"device": f"vgpu-{gpu}", "shareID": str(uuid.uuid4()), "consumedCapacity": wanted["capacity"]["requests"]}
        status = {
            "allocation": {"devices": {"results": [result]}},
            "reservedFor": [{"resource": "pods", "name": app, "uid": uid}],
        }
        self.api.patch(f"{self.claims}/{app}/status", {"status": status})

    def replicate(self, app, wanted, *, replicas=1, **options):
        """Creates a ReplicaSet, so that a replacement competes for the freed room."""
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": app}}, "template": self.pod(app, wanted, **options)}
        self.api.create(f"/apis/apps/v1/namespaces/{self.name}/replicasets", {"metadata": {"name": app}, "spec": spec})

    def run(self, app, wanted, **options) -> str:
        self.replicate(app, wanted, **options)
        return self.wait_bound(app)

    def submit(self, app, wanted, *, priority=100, **options) -> str:
        """Creates a bare pod, and returns its path."""
        pod = self.pod(app, wanted, priority=priority, **options)
        pod["metadata"] |= {"name": app, "namespace": self.name}

        def create():
            try:
                return self.rig.create({"apiVersion": "v1", "kind": "Pod", **pod})
            except ApiError as error:
                if "no PriorityClass" not in str(error):  # admission has a cache
                    raise

        return wait_for(create, f"{app} is created")

    def pods(self, app=None) -> list[Object]:
        """Returns all pods that the namespace has ever had."""
        found = (pod for pod in list(self.rig.pods.values()) if pod["metadata"]["namespace"] == self.name)
        return [pod for pod in found if app in (None, fields.labels(pod).get("app"))]

    def node_of(self, app) -> str:
        """Returns the short name of the node of the app's live pod, or ""."""
        live = (pod for pod in self.pods(app) if "deletionTimestamp" not in pod["metadata"])
        return next((pod["spec"]["nodeName"].rpartition("-")[2] for pod in live if "nodeName" in pod["spec"]), "")

    def wait_bound(self, app) -> str:
        return wait_for(lambda: self.node_of(app), f"{self.name}/{app} is bound")

    def victims(self):
        """Returns the apps of the pods that were preempted, by us or by kube-scheduler."""
        return sorted(fields.labels(pod)["app"] for pod in self.pods() if self._disruption(pod))

    def events(self, reason, app="") -> list[str]:
        listed = self.api.get(f"{self.path}/events?fieldSelector=reason={reason}")["items"]
        return [event["message"] for event in listed if event["involvedObject"]["name"].startswith(app)]

    def wait_event(self, reason, app="", text=""):
        def matching():
            return [message for message in self.events(reason, app) if text in message]

        return wait_for(matching, f"{self.name}/{app} has an Event {reason} {text}")[0]

    def holds(self):
        """Returns the taints of the site's nodes."""
        nodes = self.api.get(f"/api/v1/nodes?labelSelector=site={self.name}")["items"]
        return [taint for node in nodes if (taint := holds.hold_taint(node))]

    def held_devices(self):
        """Returns the devices of the site that have a rule of a hold."""
        return sorted(rule.device for rule in self._rules())

    def is_held_for(self, app):
        """Returns whether a hold, or a nomination of kube-scheduler, keeps room for the app's pod."""
        values = {*(rule.pod_uid for rule in self._rules()), *(taint["value"] for taint in self.holds())}
        return any("nominatedNodeName" in pod["status"] or holds.is_preempting(pod, values) for pod in self.pods(app))

    def _rules(self):
        rules = filter(None, map(holds.read_rule, self.api.get(self.rig.rules_path)["items"]))
        return [rule for rule in rules if rule.node.startswith(self.name)]

    def wait_released(self):
        wait_until(lambda: not (self.held_devices() or self.holds()), "no GPU or node is held", timeout_s=TIMEOUT_S)

    def terminating(self):
        """Returns the pods that are being deleted."""
        pods = (pod for pod in self.pods() if pod["metadata"]["uid"] not in self.rig.removed)
        return [pod for pod in pods if "deletionTimestamp" in pod["metadata"]]

    def wait_terminating(self, count=1):
        """Returns the terminating pods, once there are that many."""
        wait_for(lambda: len(self.terminating()) >= count, f"{count} pods of {self.name} terminate")
        return self.terminating()

    def finish_victims(self, count=1):
        """Waits until that many pods terminate, and removes them as kubelet would."""
        for pod in self.wait_terminating(count):
            self.rig.finish(pod)
            wait_for(lambda pod=pod: pod["metadata"]["uid"] in self.rig.removed, "the victim is gone")

    def delete_waiting_pods(self):
        """The scheduler would retry them whenever another site releases a claim."""
        self.api.delete(f"/apis/apps/v1/namespaces/{self.name}/replicasets")
        self.api.delete(f"{self.path}/pods?fieldSelector=spec.nodeName=")

    def close(self):
        self.api.delete(f"/apis/apps/v1/namespaces/{self.name}/replicasets")
        self.api.delete(f"{self.path}/pods", grace_s=0)
        for path in reversed(self._created):
            self.api.delete(path)

    @staticmethod
    def _disruption(pod):
        return any(condition["type"] == "DisruptionTarget" for condition in fields.sequence(pod, "status", "conditions"))


def wait_for(read, what, *, timeout_s=TIMEOUT_S) -> Any:
    """Returns the first true value of `read`."""
    values = []
    wait_until(lambda: values.append(read()) or values[-1], what, timeout_s=timeout_s)
    return values[-1]


class _WithDraPreemption(Programs):
    @property
    def feature_gates(self):
        return super().feature_gates | {"DRAPreemption": True}


def programs():
    """Returns the release that K8S names. From 1.38, its own preemption for whole GPUs is on, so that both work side by side."""
    found = find_programs()[os.environ.get("K8S") or DEFAULT_RELEASE]
    return found if found.release < "1.38" else _WithDraPreemption(**asdict(found))


@contextmanager
def running_rig(release=None, *, client_qps=RAISED_QPS):
    """Yields a rig with our DeviceClasses and the controller's permissions. The controller is not started."""
    with control_plane(release or programs(), client_qps=client_qps) as plane, ExitStack() as stack:
        rig = Rig(plane, stack)
        rig.install_preemption()
        yield rig
