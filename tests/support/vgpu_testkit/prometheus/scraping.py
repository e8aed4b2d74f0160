"""What the Prometheus Operator makes of our PodMonitor: the part of Prometheus' configuration that scrapes our processes.

Source: prometheus-operator pkg/prometheus/promcfg.go, generatePodMonitorConfig.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

POD_UID = "5d1c3f0e-7a42-4b9e-8c55-0e6f2a9b7d31"  # of every pod
_NAME = "app.kubernetes.io/name"


def scrape_config(
    monitor: Mapping[str, Any], pods: Sequence[tuple[str, Mapping[str, Any]]], ports: Mapping[str, int]
) -> dict[str, Any]:
    """One job that scrapes the pods of these DaemonSets, which run on localhost.

    `pods` has each DaemonSet with the name of its node, `ports` the port on localhost for the name of each container's port.
    """
    (chosen,) = monitor["spec"]["selector"]["matchExpressions"]
    assert (chosen["key"], chosen["operator"]) == (_NAME, "In")
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
    return {
        "job_name": "podMonitor/vgpu-manager/vgpu-manager/0",
        "honor_labels": endpoint["honorLabels"],
        "relabel_configs": [
            _relabeling("__meta_kubernetes_pod_label_app_kubernetes_io_name", action="keep", regex="|".join(chosen["values"])),
            _relabeling("__meta_kubernetes_namespace", target_label="namespace"),
            _relabeling("__meta_kubernetes_pod_container_name", target_label="container"),
            _relabeling("__meta_kubernetes_pod_name", target_label="pod"),
            {"target_label": "job", "replacement": "vgpu-manager/vgpu-manager"},
            *(_as_prometheus_spells(rule) for rule in endpoint["relabelings"]),
        ],
        "static_configs": [target for node, daemon_set in pods for target in _targets(node, daemon_set, ports)],
    }


def _relabeling(source: str, **fields: str) -> dict[str, Any]:
    return {"source_labels": [source], **fields}


def _as_prometheus_spells(relabeling: Mapping[str, Any]) -> dict[str, Any]:
    spelling = {"sourceLabels": "source_labels", "targetLabel": "target_label"}
    return {spelling.get(name, name): value for name, value in relabeling.items()}


def _targets(node: str, daemon_set: Mapping[str, Any], ports: Mapping[str, int]) -> Iterator[dict[str, Any]]:
    """What Prometheus finds at the API server: each port of each container, with its labels."""
    template = daemon_set["spec"]["template"]
    for container in template["spec"]["containers"]:
        for port in container["ports"]:
            yield {
                "targets": [f"127.0.0.1:{ports[port['name']]}"],
                "labels": {
                    "__meta_kubernetes_namespace": daemon_set["metadata"]["namespace"],
                    "__meta_kubernetes_pod_name": f"{daemon_set['metadata']['name']}-7h7mg",
                    "__meta_kubernetes_pod_uid": POD_UID,
                    "__meta_kubernetes_pod_node_name": node,
                    "__meta_kubernetes_pod_label_app_kubernetes_io_name": template["metadata"]["labels"][_NAME],
                    "__meta_kubernetes_pod_container_name": container["name"],
                    "__meta_kubernetes_pod_container_port_name": port["name"],
                },
            }
