{{- /* Generated from deploy/kustomize/components/prometheus by `make chart`. Do not edit. */}}
{{- if include "vgpu.has" (list . "prometheus") }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: vgpu-manager
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "vgpu.prometheusLabels" . | nindent 4 }}
spec:
  selector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [vgpu-manager, vgpu-device-plugin]}
  podMetricsEndpoints:
    # The name of the port is left out, so that one entry is enough for all ports. `relabelings` chooses them.
    - honorLabels: true  # `namespace`, `pod` and `container` of a metric are those of the GPU's user, not ours
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_container_port_name], regex: http-.+}
        - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
        - {sourceLabels: [__meta_kubernetes_pod_uid], targetLabel: __param_key}  # the metrics that name tenants require it
        - {targetLabel: job, replacement: vgpu-manager}
---
# The alerts. docs/operate/alerts.md has a runbook for each.
#
# `critical`: new pods with a GPU hang on the node, and the scheduler goes on sending them there. `warning`: an operator should investigate
# it on the next working day. `info`: a hint for the owner of a pod.
#
# Without the Prometheus Operator, take what is below `spec`: sed '1,/^spec:/d' alerts.yaml > vgpu-alerts.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: vgpu-manager
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "vgpu.prometheusLabels" . | nindent 4 }}
spec:
  groups:
    - name: vgpu-manager
      rules:
        # The GPU memory of each container, whichever pod of the monitor tells of it. A container with a whole GPU has no limit.
        - record: container:vgpu_memory_used:bytes
          expr: sum by (job, node, namespace, pod, container, gpu) (vgpu_container_memory_used_bytes)
        - record: container:vgpu_memory_given:bytes
          expr: >-
            sum by (job, node, namespace, pod, container, gpu) (
              vgpu_container_memory_limit_bytes
              or 0 * vgpu_container_memory_used_bytes + on (node, uuid) group_left () max by (node, uuid) (vgpu_gpu_memory_bytes > 0)
            )
        # A process that does not answer has no sample of vgpu_ready. During an update, one of two instances is enough.
        - alert: VgpuServiceNotReady
          expr: >-
            max by (node, container) (
              vgpu_ready{container!~"nri-plugin.*|monitor|webhook|controller"}
              or 0 * up{job="vgpu-manager", container=~"dra-plugin|registry|device-plugin"}
            ) == 0
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: >-
              {{`{{ $labels.container }}`}} on node {{`{{ $labels.node }}`}} is not ready. New GPU pods cannot run there.
            runbook: docs/operate/alerts.md#vgpuservicenotready
        - alert: VgpuNriSessionAway
          expr: >-
            max by (node) (vgpu_nri_session_up or 0 * up{job="vgpu-manager", container=~"nri-plugin.*"}) == 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: >-
              nri-plugin is disconnected from the container runtime on node {{`{{ $labels.node }}`}}. Containers with a GPU share cannot
              start.
            runbook: docs/operate/alerts.md#vgpunrisessionaway
        # The probes stay green during an outage of the API server. The metric has the duration, so the alert needs no `for`.
        - alert: VgpuApiServerUnreachable
          expr: max by (node, container) (vgpu_api_server_unreachable_seconds) >= 300
          labels: {severity: critical}
          annotations:
            summary: >-
              {{`{{ $labels.container }}`}} on node {{`{{ $labels.node }}`}} has not reached the API server for {{`{{ $value | humanizeDuration }}`}}.
            runbook: docs/operate/alerts.md#vgpuapiserverunreachable
        # A series that is younger than an hour may have begun with the faults.
        - alert: VgpuLimitsMissing
          expr: >-
            sum by (node, kind) (
              increase(vgpu_nri_synchronize_faults_total[1h]) > 0
              or (vgpu_nri_synchronize_faults_total unless vgpu_nri_synchronize_faults_total offset 1h) > 0
            )
          labels: {severity: warning}
          annotations:
            summary: >-
              Containers on node {{`{{ $labels.node }}`}} run with missing or outdated GPU limits: {{`{{ $value | printf "%.0f" }}`}}
              ({{`{{ $labels.kind }}`}}).
            runbook: docs/operate/alerts.md#vgpulimitsmissing
        - alert: VgpuLimitsNotKept
          expr: max by (node) (vgpu_dra_shares_unavailable) > 0
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: Node {{`{{ $labels.node }}`}} cannot enforce GPU limits, so its shares are unavailable.
            runbook: docs/operate/alerts.md#vgpulimitsnotkept
        # dra-plugin restores a limit within a minute, and a resize takes seconds. The state `shrinking` is not a fault.
        - alert: VgpuDriverLimitMismatch
          expr: >-
            max by (node, namespace, pod, container, gpu, state) (
              vgpu_container_driver_memory_limit_state{state=~"missing|different"}
            ) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: >-
              The kernel's memory limit for container {{`{{ $labels.container }}`}} of pod {{`{{ $labels.namespace }}`}}/{{`{{ $labels.pod }}`}} on
              GPU {{`{{ $labels.gpu }}`}} of node {{`{{ $labels.node }}`}} is
              {{`{{ if eq $labels.state "missing" }}`}}missing{{`{{ else }}`}}different from its share{{`{{ end }}`}}.
            runbook: docs/operate/alerts.md#vgpudriverlimitmismatch
        - alert: VgpuShareGivenTwice
          expr: max by (node) (vgpu_dra_partition_conflicts) > 0
          for: 1m
          labels: {severity: warning}
          annotations:
            summary: >-
              GPU shares held by two containers on node {{`{{ $labels.node }}`}}: {{`{{ $value }}`}}.
            runbook: docs/operate/alerts.md#vgpusharegiventwice
        - alert: VgpuNvmlHangs
          expr: max by (node) (vgpu_dra_health_quiet_seconds or vgpu_device_plugin_gpu_health_quiet_seconds) > 15
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: >-
              NVML on node {{`{{ $labels.node }}`}} has not responded for {{`{{ $value | humanizeDuration }}`}}. GPU errors go undetected.
            runbook: docs/operate/alerts.md#vgpunvmlhangs
        - alert: VgpuGpuUnhealthy
          expr: >-
            max by (node) (vgpu_dra_tainted_gpus{effect="NoSchedule"} or vgpu_device_plugin_devices{health="Unhealthy"}) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: >-
              Unhealthy GPUs or MIG devices on node {{`{{ $labels.node }}`}}: {{`{{ $value }}`}}. They accept no new pods.
            runbook: docs/operate/alerts.md#vgpugpuunhealthy
        - alert: VgpuGpuSetupUnavailable
          expr: min by (node) (vgpu_monitor_source_up{source="gpu_setup"}) == 0
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: >-
              gpu-setup on node {{`{{ $labels.node }}`}} is unavailable. Pods with dynamic MIG devices or time slices cannot start or
              finish terminating.
            runbook: docs/operate/alerts.md#vgpugpusetupunavailable
        - alert: VgpuMigInstanceStuck
          expr: sum by (node) (vgpu_gpu_stuck_mig_instances) > 0
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: >-
              MIG instances on node {{`{{ $labels.node }}`}} that cannot be destroyed: {{`{{ $value }}`}}.
            runbook: docs/operate/alerts.md#vgpumiginstancestuck
        - alert: VgpuPodsRefused
          expr: sum by (node, reason) (increase(vgpu_dra_events_total{reason=~"(prepare|ensure|record_start)_refused"}[10m])) > 0
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: >-
              dra-plugin on node {{`{{ $labels.node }}`}} has been rejecting pods for 30 minutes, {{`{{ $value | printf "%.0f" }}`}} times in
              the last 10 minutes ({{`{{ $labels.reason }}`}}).
            runbook: docs/operate/alerts.md#vgpupodsrefused
        - alert: VgpuRegistrationsRefused
          expr: sum by (node, verdict) (increase(vgpu_registrations_total{verdict!~"ok|gone"}[10m])) > 0
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: >-
              registry on node {{`{{ $labels.node }}`}} has been rejecting process registrations for 15 minutes,
              {{`{{ $value | printf "%.0f" }}`}} in the last 10 minutes ({{`{{ $labels.verdict }}`}}).
            runbook: docs/operate/alerts.md#vgpuregistrationsrefused
        - alert: VgpuClaimQuarantined
          expr: max by (node) (vgpu_dra_quarantined_claims) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: >-
              Quarantined claims on node {{`{{ $labels.node }}`}}: {{`{{ $value }}`}}. Their records are corrupt or from a newer version.
            runbook: docs/operate/alerts.md#vgpuclaimquarantined
        # After another stack has been removed from a node, kubelet names its GPUs for some minutes more.
        - alert: VgpuOtherGpuStack
          expr: sum by (node) (vgpu_dra_other_gpu_stacks) > 0
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: >-
              Another GPU stack advertises GPUs of node {{`{{ $labels.node }}`}}. They are unavailable to new claims.
            runbook: docs/operate/alerts.md#vgpuothergpustack
        - alert: VgpuSettingsWrong
          expr: max by (node) (vgpu_device_plugin_settings_fault) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: >-
              The device-plugin configuration on node {{`{{ $labels.node }}`}} is invalid. The last valid one, if any, stays in effect.
            runbook: docs/operate/alerts.md#vgpusettingswrong
        - alert: VgpuUseNotKnown
          expr: >-
            min by (node, source) (vgpu_monitor_source_up{source!="gpu_setup"}) == 0
            or label_replace(max by (node) (up{job="vgpu-manager", container="monitor"}), "source", "monitor", "", "") == 0
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: >-
              GPU usage metrics of node {{`{{ $labels.node }}`}} are incomplete because {{`{{ $labels.source }}`}} is unavailable.
            runbook: docs/operate/alerts.md#vgpuusenotknown
        - alert: VgpuWebhookAway
          expr: max(vgpu_ready{container="webhook"} or 0 * up{job="vgpu-manager", container="webhook"}) == 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: >-
              The admission webhook is unavailable. Validation is skipped; claims under a GPU budget and pods with legacy resource
              names are rejected.
            runbook: docs/operate/alerts.md#vgpuwebhookaway
        - alert: VgpuWebhookFails
          expr: sum by (subject) (increase(vgpu_webhook_reviews_total{answer="failed"}[10m])) > 0
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: >-
              An admission webhook rule failed {{`{{ $value | printf "%.0f" }}`}} times in the last 10 minutes ({{`{{ $labels.subject }}`}}).
            runbook: docs/operate/alerts.md#vgpuwebhookfails
        - alert: VgpuWebhookCertificateEnds
          expr: min(vgpu_webhook_certificate_end_seconds) - time() < 7 * 86400
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: >-
              The admission webhook's certificate expires in {{`{{ $value | humanizeDuration }}`}}.
            runbook: docs/operate/alerts.md#vgpuwebhookcertificateends
        # From kube-state-metrics, because the usual cause is a controller that no longer runs. Each hold has its own value.
        - alert: VgpuNodeHeld
          expr: max by (node, value) (kube_node_spec_taint{key="status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption"})
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: >-
              A preemption has left its taint on node {{`{{ $labels.node }}`}}. New pods cannot run there.
            runbook: docs/operate/alerts.md#vgpunodeheld
        # A GPU is held for as long as the victims need, so only the controller knows a stale rule. Without one, its last report counts.
        - alert: VgpuGpuHeld
          expr: >-
            sum(vgpu_controller_held_devices{state="stale"}) > 0
            or (last_over_time(sum(vgpu_controller_held_devices)[1d:1m]) > 0 unless on () vgpu_controller_held_devices)
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: >-
              A preemption has left its DeviceTaintRules on {{`{{ $value }}`}} devices. New pods cannot use their GPUs.
            runbook: docs/operate/alerts.md#vgpugpuheld
        # The series stays at 0 after an overrun, so this also fires for one that ended between two scrapes, as through a stop.
        # The range bridges a restart of dra-plugin.
        - alert: VgpuMemoryOverrun
          expr: max by (node, namespace, pod, container) (last_over_time(vgpu_dra_memory_overrun_bytes[2m]))
          labels: {severity: warning}
          annotations:
            summary: >-
              Container {{`{{ $labels.container }}`}} of pod {{`{{ $labels.namespace }}`}}/{{`{{ $labels.pod }}`}} has exceeded its GPU memory limit
              on node {{`{{ $labels.node }}`}}. Its excess is now {{`{{ $value | humanize1024 }}`}}B.
            runbook: docs/operate/alerts.md#vgpumemoryoverrun
        # A borrower is compared with its maximum, unless it is held at its share.
        # The limit is 0 while a detached GPU waits for its processes to exit.
        - alert: VgpuMemoryFull
          expr: >-
            100 * container:vgpu_memory_used:bytes / (
              sum by (job, node, namespace, pod, container, gpu) (
                vgpu_container_memory_max_bytes unless (
                  vgpu_container_memory_used_bytes <= vgpu_container_memory_limit_bytes
                  and rate(vgpu_container_at_memory_limit_seconds_total[5m]) > 0.5
                )
              )
              or container:vgpu_memory_given:bytes > 0
            ) >= 98
          for: 30m
          labels: {severity: info}
          annotations:
            summary: >-
              Container {{`{{ $labels.container }}`}} of pod {{`{{ $labels.namespace }}`}}/{{`{{ $labels.pod }}`}} has used
              {{`{{ $value | printf "%.0f" }}`}} % of its GPU memory for 30 minutes.
            runbook: docs/operate/alerts.md#vgpumemoryfull
        # The range is one hour, because a single failed scrape would otherwise reset the `for` duration.
        - alert: VgpuMemoryUnused
          expr: 100 * max_over_time(container:vgpu_memory_used:bytes[1h]) / max_over_time(container:vgpu_memory_given:bytes[1h]) < 10
          for: 1d
          labels: {severity: info}
          annotations:
            summary: >-
              Container {{`{{ $labels.container }}`}} of pod {{`{{ $labels.namespace }}`}}/{{`{{ $labels.pod }}`}} has used at most
              {{`{{ $value | printf "%.0f" }}`}} % of its GPU memory for a day.
            runbook: docs/operate/alerts.md#vgpumemoryunused
        # The monitor counts the idle time, so the alert needs no `for`. The range bridges a failed scrape or a restart.
        - alert: VgpuShareIdle
          expr: >-
            max by (node, namespace, pod, container, gpu) (last_over_time(vgpu_container_idle_seconds{device=~"vgpu-.+"}[10m]))
            >= 86400
          labels: {severity: info}
          annotations:
            summary: >-
              Container {{`{{ $labels.container }}`}} of pod {{`{{ $labels.namespace }}`}}/{{`{{ $labels.pod }}`}} holds a share of GPU
              {{`{{ $labels.gpu }}`}} on node {{`{{ $labels.node }}`}}, and has not computed for {{`{{ $value | humanizeDuration }}`}}.
            runbook: docs/operate/alerts.md#vgpushareidle
        # A whole GPU is named gpu-N in a claim, and by its UUID by a device plugin. Several containers can use it, so the alert
        # waits for the last of them. One whose utilization is unknown has no idle time, and counts as busy.
        - alert: VgpuWholeGpuIdle
          expr: >-
            max by (node, namespace, pod, container, gpu) (
              last_over_time(vgpu_container_idle_seconds{device=~"gpu-[0-9]+|GPU-.+"}[10m]) >= 86400
              unless last_over_time(vgpu_container_admin_access[10m])
            )
            unless on (node, gpu) (
              last_over_time(vgpu_container_at_limit_seconds_total{device=~"gpu-[0-9]+|GPU-.+"}[10m])
              unless last_over_time(vgpu_container_idle_seconds[10m]) >= 86400
              unless last_over_time(vgpu_container_admin_access[10m])
            )
          labels: {severity: info}
          annotations:
            summary: >-
              Container {{`{{ $labels.container }}`}} of pod {{`{{ $labels.namespace }}`}}/{{`{{ $labels.pod }}`}} holds all of GPU
              {{`{{ $labels.gpu }}`}} on node {{`{{ $labels.node }}`}}, and has not computed for {{`{{ $value | humanizeDuration }}`}}.
            runbook: docs/operate/alerts.md#vgpuwholegpuidle
{{- end }}
