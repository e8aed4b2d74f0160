"""The manifests and docker-compose.yml keep the boundaries between the node services: privileges, mounts, ports and policies."""

import ast
import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_dra.config import parse_config
from vgpu_kube import share_size
from vgpu_kube.pods import container_rules
from vgpu_kube.quantity import shown_bytes

ROOT = Path(__file__).parents[2]
KUSTOMIZE = ROOT / "deploy/kustomize"
SERVICES = ("dra-plugin", "nri-plugin", "registry")
COMPOSED = (*SERVICES, "monitor")
MODULES = {"dra-plugin": "vgpu_dra", "monitor": "vgpu_monitor", "nri-plugin": "vgpu_nri", "registry": "vgpu_registry"}

WEBHOOK = KUSTOMIZE / "components/webhook"

MANAGER = "/etc/vgpu-manager"
HOST_PATHS = {
    "/etc/vgpu-manager": "DirectoryOrCreate",
    "/run/vgpu-manager/partitions": "DirectoryOrCreate",
    "/run/vgpu-manager/registrations": "DirectoryOrCreate",
    "/run/vgpu-manager/nri": "DirectoryOrCreate",
    "/run/vgpu-manager/registry": "DirectoryOrCreate",
    "/run/vgpu-manager/debug": "DirectoryOrCreate",
    "/run/vgpu-manager/monitor": "DirectoryOrCreate",
    "/var/lib/kubelet/plugins/manager.nvidia.com": "DirectoryOrCreate",
    "/var/lib/kubelet/plugins_registry": "Directory",
    "/var/lib/kubelet/pod-resources": "Directory",
    "/var/run/cdi": "DirectoryOrCreate",
    "/var/run/nri": "Directory",
    "/usr": "Directory",
    "/etc/OpenCL": "DirectoryOrCreate",
    "/etc/vulkan": "DirectoryOrCreate",
    "/dev": "Directory",
    "/sys/fs/cgroup": "Directory",
}

Boundaries = set[tuple[str, str, bool]]  # host path, path in the container, read-only


def _documents(path: Path) -> list[dict[str, Any]]:
    return list(yaml.load_all(path.read_text(), yaml.CSafeLoader))


def _pod(path: Path = KUSTOMIZE / "base/daemonset.yaml") -> dict[str, Any]:
    pod: dict[str, Any] = _documents(path)[0]["spec"]["template"]["spec"]
    return pod


def _containers(pod: dict[str, Any]) -> dict[str, dict[str, Any]]:
    return {c["name"]: c for c in [*pod.get("initContainers", []), *pod.get("containers", [])]}


def _pod_of(service: str) -> dict[str, Any]:
    return _pod(KUSTOMIZE / ("components/monitor" if service == "monitor" else "base") / "daemonset.yaml")


def _host_mounts(container: str) -> Boundaries:
    pod = _pod_of(container)
    host = {v["name"]: v["hostPath"]["path"] for v in pod["volumes"] if "hostPath" in v}
    mounts = _containers(pod)[container]["volumeMounts"]
    return {(host[m["name"]], m["mountPath"], m.get("readOnly", False)) for m in mounts if m["name"] in host}


def _compose() -> dict[str, dict[str, Any]]:
    services: dict[str, dict[str, Any]] = yaml.safe_load((ROOT / "docker-compose.yml").read_text())["services"]
    return services


def _compose_mounts(service: str) -> Boundaries:
    return {(v["source"], v["target"], v.get("read_only", False)) for v in _compose()[service]["volumes"]}


def _understood(service: str) -> set[str]:
    """The environment variables that the service itself says it reads."""
    usage = subprocess.run([sys.executable, "-m", MODULES[service], "--help"], capture_output=True, text=True, check=True).stdout
    return set(re.findall(r"\[(VGPU_[A-Z_]+)[;\]]", usage))


def test_the_pod_has_the_three_services_each_in_a_container_of_its_own() -> None:
    pod = _pod()

    assert [c["name"] for c in pod["containers"]] == ["dra-plugin", "nri-plugin", "nri-plugin-spare", "registry"]
    assert pod["hostPID"] is True
    assert {"hostNetwork", "hostIPC", "shareProcessNamespace"} & pod.keys() == set()


@pytest.mark.parametrize("service", COMPOSED)
def test_every_variable_set_for_a_service_is_one_it_reads(service: str) -> None:
    set_in_manifests = {
        entry["name"]
        for path in KUSTOMIZE.rglob("daemonset.yaml")
        for name, container in _containers(_pod(path)).items()
        if name == service
        for entry in container.get("env", [])
    }
    set_in_compose = set(_compose()[service].get("environment", {}))
    ours = {name for name in set_in_manifests | set_in_compose if name.startswith("VGPU_")}

    assert ours - _understood(service) == set()


def test_only_components_make_a_container_privileged_and_say_so_for_one_each() -> None:
    privileged = {
        (str(path.parent.relative_to(KUSTOMIZE)), name)
        for path in (
            *KUSTOMIZE.rglob("daemonset.yaml"),
            KUSTOMIZE / "components/mps/mps.yaml",
            KUSTOMIZE / "components/gpu-setup/gpu-setup.yaml",
            KUSTOMIZE / "components/without-nvidia-runtime/monitor.yaml",
            KUSTOMIZE / "components/without-nvidia-runtime/device-plugin.yaml",
        )
        for name, container in _containers(_pod(path)).items()
        if container.get("securityContext", {}).get("privileged")
    }

    assert privileged == {
        ("components/without-nvidia-runtime", "dra-plugin"),
        ("components/without-nvidia-runtime", "monitor"),
        ("components/without-nvidia-runtime", "device-plugin"),
        ("components/privileged-device-plugin", "device-plugin"),
        ("components/mps", "mps"),
        ("components/gpu-setup", "gpu-setup"),
    }
    assert [s for s, c in _compose().items() if c.get("privileged")] == []


@pytest.mark.parametrize("path", ["base", "components/monitor", "device-plugin"])
def test_every_container_has_a_read_only_root_and_starts_from_no_capability(path: str) -> None:
    contexts = [
        c["securityContext"] for c in _containers(_pod(KUSTOMIZE / path / "daemonset.yaml")).values() if "securityContext" in c
    ]

    assert contexts
    for context in contexts:
        assert context["readOnlyRootFilesystem"] is True
        assert context["allowPrivilegeEscalation"] is False
        assert context["capabilities"]["drop"] == ["ALL"]


def test_only_dra_plugin_has_a_capability() -> None:
    added = {name: c["securityContext"]["capabilities"].get("add", []) for name, c in _containers(_pod()).items()}

    assert added == {"dra-plugin": ["KILL"], "nri-plugin": [], "nri-plugin-spare": [], "registry": []}


def test_standby_nri_plugin_is_the_same_but_for_its_port() -> None:
    containers = _containers(_pod())
    spare = json.dumps(containers["nri-plugin-spare"]).replace("9404", "9402").replace("-spare", "")

    assert json.loads(spare) == containers["nri-plugin"]


def test_registry_runs_with_a_user_id_of_its_own() -> None:
    contexts = {name: c["securityContext"] for name, c in _containers(_pod()).items()}

    assert (contexts["registry"]["runAsUser"], contexts["registry"]["runAsGroup"]) == (61871, 0)
    assert "appArmorProfile" not in contexts["registry"]
    assert _compose()["registry"]["user"] == "61871:0"
    assert "USER 61871:0" in (ROOT / "Dockerfile").read_text().partition("AS registry")[2]


def test_host_paths_are_these_directories_and_no_file_or_socket() -> None:
    paths = {v["hostPath"]["path"]: v["hostPath"]["type"] for v in _pod()["volumes"] if "hostPath" in v}

    assert paths == HOST_PATHS


def test_every_volume_is_mounted_somewhere() -> None:
    pod = _pod()
    mounted = {m["name"] for c in pod["containers"] for m in c["volumeMounts"]}

    assert mounted == {v["name"] for v in pod["volumes"]}


def test_kubelets_termination_log_is_not_to_be_made_in_a_directory_that_is_read_only() -> None:
    read_only = {(c, f"{path}/") for c in SERVICES for _, path, is_read_only in _host_mounts(c) if is_read_only}
    logs = {name: c.get("terminationMessagePath", "/dev/termination-log") for name, c in _containers(_pod()).items()}

    assert [(service, path) for service, path in read_only if logs[service].startswith(path)] == []


def test_only_dra_plugin_can_write_the_claims_tree() -> None:
    assert {(s, is_read_only) for s in SERVICES for host, _, is_read_only in _host_mounts(s) if host == MANAGER} == {
        ("dra-plugin", False),
        ("registry", True),
    }
    writable = {s: {host for host, _, is_read_only in _host_mounts(s) if not is_read_only} for s in SERVICES}
    assert writable["nri-plugin"] == {"/run/vgpu-manager/nri", "/run/vgpu-manager/debug"}
    assert writable["registry"] == {"/run/vgpu-manager/registry"}


def test_the_monitor_writes_nothing_but_its_socket_and_has_no_token() -> None:
    assert {host for host, _, is_read_only in _host_mounts("monitor") if not is_read_only} == {"/run/vgpu-manager/monitor"}
    assert _pod_of("monitor")["automountServiceAccountToken"] is False


def test_neither_reader_reaches_the_private_socket_of_the_other() -> None:
    sockets = {s: {host for host, _, _ in _host_mounts(s) if host.startswith("/run/vgpu-manager")} for s in SERVICES}

    assert sockets["nri-plugin"] == {f"/run/vgpu-manager/{name}" for name in ("nri", "partitions", "debug")}
    assert sockets["registry"] == {f"/run/vgpu-manager/{name}" for name in ("registrations", "registry")}


@pytest.mark.parametrize("service", COMPOSED)
def test_compose_draws_the_boundaries_of_the_daemon_set(service: str) -> None:
    claims = {("${VGPU_CLAIMS_DIR:-/etc/vgpu-claims}", "/etc/vgpu-claims", True)} if service == "dra-plugin" else set()
    composed, security = _compose()[service], _containers(_pod_of(service))[service]["securityContext"]

    assert _compose_mounts(service) == _host_mounts(service) | claims
    assert composed["cap_drop"] == security["capabilities"]["drop"]
    assert composed.get("cap_add", []) == security["capabilities"].get("add", [])
    assert composed["read_only"] is True
    assert composed["pid"] == "host"
    assert composed["network_mode"] == "none"
    assert ("apparmor:unconfined" in composed["security_opt"]) == ("appArmorProfile" in security)
    assert "no-new-privileges:true" in composed["security_opt"]


def test_dra_plugin_is_told_the_name_of_its_node() -> None:
    env = {e["name"]: e for e in _containers(_pod())["dra-plugin"]["env"]}

    assert env["VGPU_NODE_NAME"]["valueFrom"] == {"fieldRef": {"fieldPath": "spec.nodeName"}}


def test_an_update_brings_the_next_pod_up_before_it_ends_the_one_that_serves() -> None:
    strategy = _documents(KUSTOMIZE / "base/daemonset.yaml")[0]["spec"]["updateStrategy"]

    assert strategy == {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}


def test_nothing_keeps_two_pods_from_one_node() -> None:
    """A host's port would: the scheduler gives it to one pod only. Host paths are shared, and locks on them tell who serves."""
    pod = _pod()

    assert "hostNetwork" not in pod
    assert "affinity" not in pod
    assert [p for c in pod["containers"] for p in c["ports"] if "hostPort" in p] == []


def test_kubelet_sockets_of_two_pods_differ() -> None:
    env = {e["name"]: e for e in _containers(_pod())["dra-plugin"]["env"]}

    assert env["VGPU_POD_UID"]["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.uid"}}


@pytest.mark.parametrize(
    ("service", "port"),
    [("dra-plugin", 9401), ("nri-plugin", 9402), ("nri-plugin-spare", 9404), ("registry", 9403), ("monitor", 9405)],
)
def test_probes_ask_the_port_that_the_service_listens_on(service: str, port: int) -> None:
    container = _containers(_pod_of(service))[service]
    listen = next(e["value"] for e in container["env"] if e["name"] == "VGPU_HTTP_LISTEN")
    probes = {kind: container[kind]["httpGet"] for kind in ("startupProbe", "livenessProbe", "readinessProbe")}

    assert listen == f"$(POD_IP):{port}"
    assert [p["containerPort"] for p in container["ports"]] == [port]
    assert probes == {
        "startupProbe": {"path": "/livez", "port": port},
        "livenessProbe": {"path": "/livez", "port": port},
        "readinessProbe": {"path": "/readyz", "port": port},
    }


def test_the_api_token_is_mounted_into_dra_plugin_alone_which_reads_claims_keeps_slices_and_tells() -> None:
    pod, rbac = _pod(), {d["kind"]: d for d in _documents(KUSTOMIZE / "base/rbac.yaml")}
    holders = [c["name"] for c in pod["containers"] if any(m["name"] == "api-access" for m in c["volumeMounts"])]

    assert holders == ["dra-plugin"]
    assert pod["automountServiceAccountToken"] is False
    assert rbac["ServiceAccount"]["automountServiceAccountToken"] is False
    assert rbac["ClusterRole"]["rules"] == [
        {"apiGroups": ["resource.k8s.io"], "resources": ["resourceclaims"], "verbs": ["get", "list"]},
        {"apiGroups": ["resource.k8s.io"], "resources": ["resourceclaims/status"], "verbs": ["update"]},
        {
            "apiGroups": ["resource.k8s.io"],
            "resources": ["resourceclaims/driver"],
            "resourceNames": ["manager.nvidia.com"],
            "verbs": ["associated-node:update"],
        },
        {
            "apiGroups": ["resource.k8s.io"],
            "resources": ["resourceslices"],
            "verbs": ["list", "watch", "create", "update", "delete"],
        },
        {"apiGroups": [""], "resources": ["nodes"], "verbs": ["get", "watch"]},
        {"apiGroups": ["authentication.k8s.io"], "resources": ["nodes"], "verbs": ["impersonate:associated-node"]},
        {"apiGroups": [""], "resources": ["pods"], "verbs": ["impersonate-on:associated-node:get"]},
        {"nonResourceURLs": ["/version"], "verbs": ["get"]},
        {"apiGroups": [""], "resources": ["events"], "verbs": ["create", "patch"]},
    ]
    assert rbac["ClusterRoleBinding"]["subjects"] == [
        {"kind": "ServiceAccount", "name": pod["serviceAccountName"], "namespace": "vgpu-manager"}
    ]


def test_enforced_policies_validate_the_writes_of_our_service_account_only() -> None:
    documents = _documents(KUSTOMIZE / "base/admission.yaml")
    specs = {kind: [d["spec"] for d in documents if d["kind"] == kind] for kind in {d["kind"] for d in documents}}
    account = f"request.userInfo.username.matches('^system:serviceaccount:[^:]+:{_pod()['serviceAccountName']}$')"

    assert specs["ValidatingAdmissionPolicyBinding"] == [
        {"policyName": f"vgpu-manager-{written}", "validationActions": ["Deny"]} for written in ("slices", "events", "usage")
    ]
    for policy in specs["ValidatingAdmissionPolicy"]:
        assert policy["failurePolicy"] == "Fail"
        assert [condition["expression"] for condition in policy["matchConditions"]] == [account]


def test_request_policy_has_dra_plugins_minimum_share_and_fails_open() -> None:
    policy = _documents(KUSTOMIZE / "base/requests.yaml")[0]["spec"]
    (memory,) = [v["expression"] for v in policy["variables"] if v["name"] == "memory"]

    assert f"isLessThan(quantity('{shown_bytes(share_size.MIN_MEMORY_BYTES)}'))" in memory
    assert policy["failurePolicy"] == "Ignore"


def test_admission_policy_guards_the_places_and_directories_that_dra_plugin_guards() -> None:
    policy = _documents(KUSTOMIZE / "components/without-nri/admission.yaml")[0]["spec"]
    lists = {v["name"]: v["expression"] for v in policy["variables"] if v["expression"].startswith("['")}
    places, private = (ast.literal_eval(lists[name].replace("' + '", "")) for name in ("places", "private"))

    assert [ours for ours in container_rules.OUR_DESTINATIONS if not f"{ours}/".startswith(tuple(places))] == []
    assert set(private) == {f"{path}/" for path in parse_config([], {}).settings.private_paths} | {
        *("/run/cdi/", "/var/run/vgpu-manager/", "/proc/"),
    }


def test_network_policy_lets_monitoring_reach_every_port_that_has_metrics() -> None:
    pods = [_pod(KUSTOMIZE / path / "daemonset.yaml") for path in ("base", "device-plugin", "components/monitor")]
    pods += [_pod(WEBHOOK / "deployment.yaml"), _pod(KUSTOMIZE / "base/controller.yaml")]
    rule, for_all = _documents(KUSTOMIZE / "components/network-policy/networkpolicy.yaml")[0]["spec"]["ingress"]
    (endpoint,) = _documents(KUSTOMIZE / "components/prometheus/podmonitor.yaml")[0]["spec"]["podMetricsEndpoints"]
    ports = [port["name"] for pod in pods for container in pod["containers"] for port in container["ports"]]
    ports.remove("reviews")

    assert ports == [port["port"] for port in rule["ports"]]
    assert for_all == {"ports": [{"protocol": "TCP", "port": "reviews"}]}
    assert [port for port in ports if not re.fullmatch(endpoint["relabelings"][0]["regex"], port)] == []
