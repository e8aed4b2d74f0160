# When each alert fires and what it says, and when it is quiet. For `promtool test rules`.
rule_files: [prometheus.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="vgpu-manager", node="a", container="dra-plugin", pod="old"}', values: "1x40"}
      - {series: 'vgpu_ready{job="vgpu-manager", node="a", container="dra-plugin", pod="old"}', values: "1x9 0x20 1x10"}
      # During an update the next pod may not be ready yet, or may not answer.
      - {series: 'up{job="vgpu-manager", node="a", container="registry", pod="old"}', values: "1x40"}
      - {series: 'vgpu_ready{job="vgpu-manager", node="a", container="registry", pod="old"}', values: "1x40"}
      - {series: 'up{job="vgpu-manager", node="a", container="registry", pod="new"}', values: "0x40"}
    alert_rule_test:
      - {alertname: VgpuServiceNotReady, eval_time: 14m}
      - alertname: VgpuServiceNotReady
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: critical, node: a, container: dra-plugin}
            exp_annotations:
              summary: >-
                dra-plugin on node a is not ready. New GPU pods cannot run there.
              runbook: docs/operate/alerts.md#vgpuservicenotready
      - {alertname: VgpuServiceNotReady, eval_time: 35m}

  - name: a process that does not answer is not ready either
    interval: 1m
    input_series:
      - {series: 'up{job="vgpu-manager", node="a", container="registry"}', values: "1x9 0x20"}
      - {series: 'vgpu_ready{job="vgpu-manager", node="a", container="registry"}', values: "1x9 stale"}
    alert_rule_test:
      - alertname: VgpuServiceNotReady
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: critical, node: a, container: registry}
            exp_annotations:
              summary: >-
                registry on node a is not ready. New GPU pods cannot run there.
              runbook: docs/operate/alerts.md#vgpuservicenotready

  - name: a scrape job that also finds pods without metrics does not alert for them
    interval: 1m
    input_series:
      - {series: 'up{job="vgpu-manager", node="a", container="selftest", pod="vgpu-test"}', values: "0x20"}
      - {series: 'up{job="vgpu-manager", node="a", container="gpu-setup"}', values: "0x20"}
      - {series: 'up{job="vgpu-manager", node="a", container="device-plugin"}', values: "0x20"}
    alert_rule_test:
      - alertname: VgpuServiceNotReady
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: critical, node: a, container: device-plugin}
            exp_annotations:
              summary: >-
                device-plugin on node a is not ready. New GPU pods cannot run there.
              runbook: docs/operate/alerts.md#vgpuservicenotready

  - name: a service that has lost the API server is named, although it is ready
    interval: 1m
    input_series:
      - {series: 'vgpu_api_server_unreachable_seconds{node="a", container="dra-plugin"}', values: "0x9 0+60x10 0x10"}
      # A restart of the API server.
      - {series: 'vgpu_api_server_unreachable_seconds{node="b", container="webhook"}', values: "0x13 0+60x2 0x15"}
    alert_rule_test:
      - {alertname: VgpuApiServerUnreachable, eval_time: 14m}
      - alertname: VgpuApiServerUnreachable
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: critical, node: a, container: dra-plugin}
            exp_annotations:
              summary: dra-plugin on node a has not reached the API server for 6m 0s.
              runbook: docs/operate/alerts.md#vgpuapiserverunreachable
      - {alertname: VgpuApiServerUnreachable, eval_time: 22m}

  - interval: 1m
    input_series:
      # One of the two has the session, until it ends. On node b neither answers any more.
      - {series: 'vgpu_nri_session_up{node="a", container="nri-plugin"}', values: "0x40"}
      - {series: 'vgpu_nri_session_up{node="a", container="nri-plugin-spare"}', values: "1x20 0x20"}
      - {series: 'up{job="vgpu-manager", node="b", container="nri-plugin"}', values: "1x20 0x20"}
      - {series: 'vgpu_nri_session_up{job="vgpu-manager", node="b", container="nri-plugin"}', values: "1x20 stale"}
    alert_rule_test:
      - {alertname: VgpuNriSessionAway, eval_time: 20m}
      - alertname: VgpuNriSessionAway
        eval_time: 24m
        exp_alerts:
          - exp_labels: {severity: critical, node: a}
            exp_annotations:
              summary: >-
                nri-plugin is disconnected from the container runtime on node a. Containers with a GPU share cannot start.
              runbook: docs/operate/alerts.md#vgpunrisessionaway
          - exp_labels: {severity: critical, node: b}
            exp_annotations:
              summary: >-
                nri-plugin is disconnected from the container runtime on node b. Containers with a GPU share cannot start.
              runbook: docs/operate/alerts.md#vgpunrisessionaway

  - interval: 1m
    input_series:
      # Faults of long ago, new ones, and a new process that finds some when it first connects.
      - {series: 'vgpu_nri_synchronize_faults_total{node="a", kind="unbound", pod="old"}', values: "2x100 5x100"}
      - {series: 'vgpu_nri_synchronize_faults_total{node="b", kind="drifted", pod="new"}', values: "_x150 3x50"}
    alert_rule_test:
      - {alertname: VgpuLimitsMissing, eval_time: 95m}
      - alertname: VgpuLimitsMissing
        eval_time: 155m
        exp_alerts:
          - exp_labels: {severity: warning, node: a, kind: unbound}
            exp_annotations:
              summary: >-
                Containers on node a run with missing or outdated GPU limits: 3 (unbound).
              runbook: docs/operate/alerts.md#vgpulimitsmissing
          - exp_labels: {severity: warning, node: b, kind: drifted}
            exp_annotations:
              summary: >-
                Containers on node b run with missing or outdated GPU limits: 3 (drifted).
              runbook: docs/operate/alerts.md#vgpulimitsmissing

  - interval: 1m
    input_series:
      - {series: 'vgpu_dra_partition_conflicts{node="a"}', values: "0x10 1x10"}
      - {series: 'vgpu_dra_quarantined_claims{node="a"}', values: "0x10 2x10"}
      - {series: 'vgpu_device_plugin_settings_fault{node="a"}', values: "0x10 1x10"}
    alert_rule_test:
      - {alertname: VgpuShareGivenTwice, eval_time: 10m}
      - alertname: VgpuShareGivenTwice
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, node: a}
            exp_annotations:
              summary: >-
                GPU shares held by two containers on node a: 1.
              runbook: docs/operate/alerts.md#vgpusharegiventwice
      - {alertname: VgpuClaimQuarantined, eval_time: 10m}
      - alertname: VgpuClaimQuarantined
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, node: a}
            exp_annotations:
              summary: >-
                Quarantined claims on node a: 2. Their records are corrupt or from a newer version.
              runbook: docs/operate/alerts.md#vgpuclaimquarantined
      - {alertname: VgpuSettingsWrong, eval_time: 10m}
      - alertname: VgpuSettingsWrong
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, node: a}
            exp_annotations:
              summary: >-
                The device-plugin configuration on node a is invalid. The last valid one, if any, stays in effect.
              runbook: docs/operate/alerts.md#vgpusettingswrong

  - interval: 1m
    input_series:
      - {series: 'vgpu_dra_health_quiet_seconds{node="a"}', values: "4x10 30+60x10"}
      - {series: 'vgpu_device_plugin_gpu_health_quiet_seconds{node="b"}', values: "0x10 30+60x10"}
    alert_rule_test:
      - {alertname: VgpuNvmlHangs, eval_time: 10m}
      - alertname: VgpuNvmlHangs
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, node: a}
            exp_annotations:
              summary: >-
                NVML on node a has not responded for 4m 30s. GPU errors go undetected.
              runbook: docs/operate/alerts.md#vgpunvmlhangs
          - exp_labels: {severity: warning, node: b}
            exp_annotations:
              summary: >-
                NVML on node b has not responded for 4m 30s. GPU errors go undetected.
              runbook: docs/operate/alerts.md#vgpunvmlhangs

  - interval: 1m
    input_series:
      # A taint without an effect only informs.
      - {series: 'vgpu_dra_tainted_gpus{node="a", key="manager.nvidia.com/xid", effect="None"}', values: "1x40"}
      - {series: 'vgpu_dra_tainted_gpus{node="a", key="manager.nvidia.com/gpu-lost", effect="NoSchedule"}', values: "0x10 1x30"}
      - {series: 'vgpu_device_plugin_devices{node="b", resource="nvidia.com/gpu", health="Healthy"}', values: "8x10 6x30"}
      - {series: 'vgpu_device_plugin_devices{node="b", resource="nvidia.com/gpu", health="Unhealthy"}', values: "0x10 2x30"}
    alert_rule_test:
      - {alertname: VgpuGpuUnhealthy, eval_time: 10m}
      - alertname: VgpuGpuUnhealthy
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, node: a}
            exp_annotations:
              summary: >-
                Unhealthy GPUs or MIG devices on node a: 1. They accept no new pods.
              runbook: docs/operate/alerts.md#vgpugpuunhealthy
          - exp_labels: {severity: warning, node: b}
            exp_annotations:
              summary: >-
                Unhealthy GPUs or MIG devices on node b: 2. They accept no new pods.
              runbook: docs/operate/alerts.md#vgpugpuunhealthy

  - interval: 1m
    input_series:
      # One rejection concerns only the pod's author. On node b they continue.
      - {series: 'vgpu_dra_events_total{node="a", reason="prepare_refused"}', values: "4x20 5x80"}
      - {series: 'vgpu_dra_events_total{node="a", reason="vanished_claim_removed"}', values: "0+1x100"}
      - {series: 'vgpu_dra_events_total{node="b", reason="ensure_refused"}', values: "0+4x100"}
      - {series: 'vgpu_registrations_total{node="a", verdict="ok"}', values: "0+10x100"}
      - {series: 'vgpu_registrations_total{node="a", verdict="denied"}', values: "1x20 2x80"}
      - {series: 'vgpu_registrations_total{node="b", verdict="denied"}', values: "0+1x100"}
    alert_rule_test:
      - {alertname: VgpuPodsRefused, eval_time: 25m}
      - alertname: VgpuPodsRefused
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, node: b, reason: ensure_refused}
            exp_annotations:
              summary: >-
                dra-plugin on node b has been rejecting pods for 30 minutes, 40 times in the last 10 minutes (ensure_refused).
              runbook: docs/operate/alerts.md#vgpupodsrefused
      - {alertname: VgpuRegistrationsRefused, eval_time: 10m}
      - alertname: VgpuRegistrationsRefused
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, node: b, verdict: denied}
            exp_annotations:
              summary: >-
                registry on node b has been rejecting process registrations for 15 minutes, 10 in the last 10 minutes (denied).
              runbook: docs/operate/alerts.md#vgpuregistrationsrefused

  - interval: 1m
    input_series:
      - {series: 'vgpu_dra_other_gpu_stacks{node="a"}', values: "0x10 1x30"}
    alert_rule_test:
      - {alertname: VgpuOtherGpuStack, eval_time: 20m}
      - alertname: VgpuOtherGpuStack
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, node: a}
            exp_annotations:
              summary: >-
                Another GPU stack advertises GPUs of node a. They are unavailable to new claims.
              runbook: docs/operate/alerts.md#vgpuothergpustack

  - interval: 1m
    input_series:
      - {series: 'vgpu_monitor_source_up{node="a", source="gpu_setup"}', values: "1x10 0x30"}
      - {series: 'vgpu_gpu_stuck_mig_instances{node="b", gpu="3"}', values: "0x10 2x30"}
      - {series: 'vgpu_gpu_stuck_mig_instances{node="b", gpu="4"}', values: "0x40"}
    alert_rule_test:
      - {alertname: VgpuGpuSetupUnavailable, eval_time: 14m}
      - {alertname: VgpuMigInstanceStuck, eval_time: 15m}
      - {alertname: VgpuUseNotKnown, eval_time: 30m}
      - alertname: VgpuGpuSetupUnavailable
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, node: a}
            exp_annotations:
              summary: >-
                gpu-setup on node a is unavailable. Pods with dynamic MIG devices or time slices cannot start or finish
                terminating.
              runbook: docs/operate/alerts.md#vgpugpusetupunavailable
      - alertname: VgpuMigInstanceStuck
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, node: b}
            exp_annotations:
              summary: >-
                MIG instances on node b that cannot be destroyed: 2.
              runbook: docs/operate/alerts.md#vgpumiginstancestuck

  - interval: 1m
    input_series:
      - {series: 'vgpu_monitor_source_up{node="a", source="nvml"}', values: "1x10 0x30"}
      - {series: 'vgpu_monitor_source_up{node="a", source="claims"}', values: "1x40"}
      - {series: 'up{job="vgpu-manager", node="b", container="monitor"}', values: "1x10 0x30"}
    alert_rule_test:
      - {alertname: VgpuUseNotKnown, eval_time: 15m}
      - alertname: VgpuUseNotKnown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, node: a, source: nvml}
            exp_annotations:
              summary: >-
                GPU usage metrics of node a are incomplete because nvml is unavailable.
              runbook: docs/operate/alerts.md#vgpuusenotknown
          - exp_labels: {severity: warning, node: b, source: monitor}
            exp_annotations:
              summary: >-
                GPU usage metrics of node b are incomplete because monitor is unavailable.
              runbook: docs/operate/alerts.md#vgpuusenotknown

  - interval: 1m
    input_series:
      # One of the two is enough, until neither answers.
      - {series: 'up{job="vgpu-manager", node="a", container="webhook"}', values: "1x10 0x30"}
      - {series: 'vgpu_ready{job="vgpu-manager", node="a", container="webhook"}', values: "1x10 stale"}
      - {series: 'vgpu_ready{job="vgpu-manager", node="b", container="webhook"}', values: "0x10 1x10 0x20"}
      - {series: 'vgpu_webhook_reviews_total{subject="pods", answer="failed"}', values: "0x10 0+1x30"}
      - {series: 'vgpu_webhook_reviews_total{subject="claims", answer="refused"}', values: "0+1x40"}
      # In the year 1970, when these tests play: 40 minutes and a week later, and a day sooner than that.
      - {series: 'vgpu_webhook_certificate_end_seconds{node="a"}', values: "700000x40"}
      - {series: 'vgpu_webhook_certificate_end_seconds{node="b"}', values: "700000x20 520800x20"}
    alert_rule_test:
      - {alertname: VgpuWebhookAway, eval_time: 24m}
      - alertname: VgpuWebhookAway
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: >-
                The admission webhook is unavailable. Validation is skipped; claims under a GPU budget and pods with legacy
                resource names are rejected.
              runbook: docs/operate/alerts.md#vgpuwebhookaway
      - {alertname: VgpuWebhookFails, eval_time: 15m}
      - alertname: VgpuWebhookFails
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, subject: pods}
            exp_annotations:
              summary: >-
                An admission webhook rule failed 10 times in the last 10 minutes (pods).
              runbook: docs/operate/alerts.md#vgpuwebhookfails
      - {alertname: VgpuWebhookCertificateEnds, eval_time: 20m}
      - alertname: VgpuWebhookCertificateEnds
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: >-
                The admission webhook's certificate expires in 6d 0h 0m 0s.
              runbook: docs/operate/alerts.md#vgpuwebhookcertificateends

  - interval: 1m
    input_series:
      - {series: 'vgpu_container_memory_limit_bytes{node="a", namespace="n", pod="full", container="c", gpu="0"}', values: "1000x100"}
      - {series: 'vgpu_container_memory_used_bytes{node="a", namespace="n", pod="full", container="c", gpu="0"}', values: "500x20 990x80"}
      - {series: 'vgpu_container_memory_limit_bytes{node="a", namespace="n", pod="detaching", container="c", gpu="0"}', values: "0x100"}
      - {series: 'vgpu_container_memory_used_bytes{node="a", namespace="n", pod="detaching", container="c", gpu="0"}', values: "300x100"}
    alert_rule_test:
      - {alertname: VgpuMemoryFull, eval_time: 40m}
      - alertname: VgpuMemoryFull
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: info, node: a, namespace: n, pod: full, container: c, gpu: "0"}
            exp_annotations:
              summary: >-
                Container c of pod n/full has used 99 % of its GPU memory for 30 minutes.
              runbook: docs/operate/alerts.md#vgpumemoryfull

  - name: an overrun across a restart of dra-plugin, its end and return, and one that was stopped between two scrapes
    interval: 1m
    input_series:
      - series: 'vgpu_dra_memory_overrun_bytes{node="a", namespace="n", pod="greedy", container="c", uuid="u"}'
        values: "_x5 2147483648x4 stale 2147483648x3 0x4 stale _x9 2147483648 stale"
      - series: 'vgpu_dra_memory_overrun_bytes{node="a", namespace="n", pod="stopped", container="c", uuid="u"}'
        values: "_x40 0x4 stale"
    alert_rule_test:
      - {alertname: VgpuMemoryOverrun, eval_time: 4m}
      - alertname: VgpuMemoryOverrun
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, node: a, namespace: n, pod: greedy, container: c}
            exp_annotations:
              summary: Container c of pod n/greedy has exceeded its GPU memory limit on node a. Its excess is now 2GiB.
              runbook: docs/operate/alerts.md#vgpumemoryoverrun
      - {alertname: VgpuMemoryOverrun, eval_time: 25m}
      - alertname: VgpuMemoryOverrun
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, node: a, namespace: n, pod: greedy, container: c}
            exp_annotations:
              summary: Container c of pod n/greedy has exceeded its GPU memory limit on node a. Its excess is now 2GiB.
              runbook: docs/operate/alerts.md#vgpumemoryoverrun
      - alertname: VgpuMemoryOverrun
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, node: a, namespace: n, pod: stopped, container: c}
            exp_annotations:
              summary: Container c of pod n/stopped has exceeded its GPU memory limit on node a. Its excess is now 0B.
              runbook: docs/operate/alerts.md#vgpumemoryoverrun
      - {alertname: VgpuMemoryOverrun, eval_time: 50m}

  - name: a share, and a whole GPU, that nobody needs
    interval: 10m
    input_series:
      - {series: 'vgpu_gpu_memory_bytes{node="a", gpu="1", uuid="u1"}', values: "1000x300"}
      - {series: 'vgpu_container_memory_limit_bytes{node="a", namespace="n", pod="share", container="c", gpu="0", uuid="u0"}', values: "100x300"}
      # It was busy in the first hours. Then one scrape fails.
      - {series: 'vgpu_container_memory_used_bytes{node="a", namespace="n", pod="share", container="c", gpu="0", uuid="u0"}', values: "50x10 5x60 _ 5x228"}
      - {series: 'vgpu_container_memory_used_bytes{node="a", namespace="n", pod="whole", container="c", gpu="1", uuid="u1"}', values: "20x300"}
    alert_rule_test:
      - {alertname: VgpuMemoryUnused, eval_time: 20h}
      - alertname: VgpuMemoryUnused
        eval_time: 30h
        exp_alerts:
          - exp_labels: {severity: info, node: a, namespace: n, pod: share, container: c, gpu: "0"}
            exp_annotations:
              summary: >-
                Container c of pod n/share has used at most 5 % of its GPU memory for a day.
              runbook: docs/operate/alerts.md#vgpumemoryunused
          - exp_labels: {severity: info, node: a, namespace: n, pod: whole, container: c, gpu: "1"}
            exp_annotations:
              summary: >-
                Container c of pod n/whole has used at most 2 % of its GPU memory for a day.
              runbook: docs/operate/alerts.md#vgpumemoryunused

  - interval: 1m
    input_series:
      - {series: 'vgpu_dra_shares_unavailable{node="a"}', values: "0x10 1x30"}
      - {series: 'vgpu_dra_shares_unavailable{node="b"}', values: "1x3 0x37"}
    alert_rule_test:
      - {alertname: VgpuLimitsNotKept, eval_time: 15m}
      - alertname: VgpuLimitsNotKept
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, node: a}
            exp_annotations:
              summary: Node a cannot enforce GPU limits, so its shares are unavailable.
              runbook: docs/operate/alerts.md#vgpulimitsnotkept

  # A GPU with unified memory reports a size of 0.
  - interval: 1m
    input_series:
      - {series: 'vgpu_gpu_memory_bytes{node="a", uuid="u"}', values: "0x60"}
      - {series: 'vgpu_container_memory_used_bytes{node="a", uuid="u", namespace="n", pod="p", container="c"}', values: "100x60"}
    alert_rule_test:
      - {alertname: VgpuMemoryFull, eval_time: 50m}

  - interval: 1m
    input_series:
      - series: 'vgpu_container_driver_memory_limit_state{node="a", namespace="ml", pod="lost", container="c", gpu="1", state="missing"}'
        values: "1x20 stale"
      - series: 'vgpu_container_driver_memory_limit_state{node="a", namespace="ml", pod="raised", container="c", gpu="1", state="different"}'
        values: "1x20 stale"
      - series: 'vgpu_container_driver_memory_limit_state{node="a", namespace="ml", pod="well", container="c", gpu="1", state="ok"}'
        values: "1x30"
      - series: 'vgpu_container_driver_memory_limit_state{node="a", namespace="ml", pod="waiting", container="c", gpu="1", state="shrinking"}'
        values: "1x30"
      # Scraped in the middle of a resize, and of an exit.
      - series: 'vgpu_container_driver_memory_limit_state{node="a", namespace="ml", pod="resized", container="c", gpu="1", state="different"}'
        values: "_x8 1 stale"
      - series: 'vgpu_container_driver_memory_limit_state{node="a", namespace="ml", pod="exited", container="c", gpu="1", state="missing"}'
        values: "_x8 1 stale"
    alert_rule_test:
      - {alertname: VgpuDriverLimitMismatch, eval_time: 4m}
      - alertname: VgpuDriverLimitMismatch
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, node: a, namespace: ml, pod: lost, container: c, gpu: "1", state: missing}
            exp_annotations:
              summary: >-
                The kernel's memory limit for container c of pod ml/lost on GPU 1 of node a is missing.
              runbook: docs/operate/alerts.md#vgpudriverlimitmismatch
          - exp_labels: {severity: warning, node: a, namespace: ml, pod: raised, container: c, gpu: "1", state: different}
            exp_annotations:
              summary: >-
                The kernel's memory limit for container c of pod ml/raised on GPU 1 of node a is different from its share.
              runbook: docs/operate/alerts.md#vgpudriverlimitmismatch
      - {alertname: VgpuDriverLimitMismatch, eval_time: 22m}

  - interval: 1m
    input_series:
      # Reaches a day after 10 minutes, misses two scrapes, and computes after 30 minutes.
      - series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="1", pod="notebook", device="vgpu-1"}'
        values: "85800+60x14 stale _ 86820+60x12 0x10"
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="1", pod="busy", device="vgpu-1"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="1", pod="whole", device="gpu-1"}', values: "90000+60x40"}
    alert_rule_test:
      - {alertname: VgpuShareIdle, eval_time: 9m}
      - alertname: VgpuShareIdle
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: info, node: a, namespace: ml, pod: notebook, container: c, gpu: "1"}
            exp_annotations:
              summary: Container c of pod ml/notebook holds a share of GPU 1 on node a, and has not computed for 1d 0h 4m 0s.
              runbook: docs/operate/alerts.md#vgpushareidle
      - {alertname: VgpuShareIdle, eval_time: 30m}

  - interval: 1m
    input_series:
      # Reaches a day after 10 minutes, misses two scrapes, and computes after 30 minutes. A monitoring agent has admin access.
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="0", pod="claimed", device="gpu-0"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="0", pod="claimed", device="gpu-0"}', values: "85800+60x14 stale _ 86820+60x12 0x10"}
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="0", pod="agent", device="gpu-0"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="0", pod="agent", device="gpu-0"}', values: "0x40"}
      - {series: 'vgpu_container_admin_access{node="a", namespace="ml", container="c", gpu="0", pod="agent", device="gpu-0"}', values: "1x40"}
      # Reaches a day after 10 minutes. Its utilization is unknown after 20 minutes.
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="1", pod="classic", device="GPU-1a"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="1", pod="classic", device="GPU-1a"}', values: "85800+60x19 stale"}
      # Replicas beside a busy one, and beside one whose utilization is unknown.
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="2", pod="beside-busy", device="GPU-2a"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="2", pod="beside-busy", device="GPU-2a"}', values: "90000+60x40"}
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="2", pod="busy", device="GPU-2a"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="2", pod="busy", device="GPU-2a"}', values: "0x40"}
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="3", pod="beside-mps", device="GPU-3a"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="3", pod="beside-mps", device="GPU-3a"}', values: "90000+60x40"}
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="3", pod="mps", device="GPU-3a"}', values: "0x40"}
      # None of these holds a whole GPU.
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="4", pod="share", device="vgpu-4"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="4", pod="share", device="vgpu-4"}', values: "90000+60x40"}
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="5", pod="mig", device="gpu-5-mig-19-0-1"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="5", pod="mig", device="gpu-5-mig-19-0-1"}', values: "90000+60x40"}
      - {series: 'vgpu_container_at_limit_seconds_total{node="a", namespace="ml", container="c", gpu="6", pod="admin", device="gpu-6"}', values: "0x40"}
      - {series: 'vgpu_container_idle_seconds{node="a", namespace="ml", container="c", gpu="6", pod="admin", device="gpu-6"}', values: "90000+60x40"}
      - {series: 'vgpu_container_admin_access{node="a", namespace="ml", container="c", gpu="6", pod="admin", device="gpu-6"}', values: "1x40"}
    alert_rule_test:
      - {alertname: VgpuWholeGpuIdle, eval_time: 9m}
      - alertname: VgpuWholeGpuIdle
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: info, node: a, namespace: ml, pod: claimed, container: c, gpu: "0"}
            exp_annotations:
              summary: Container c of pod ml/claimed holds all of GPU 0 on node a, and has not computed for 1d 0h 4m 0s.
              runbook: docs/operate/alerts.md#vgpuwholegpuidle
          - exp_labels: {severity: info, node: a, namespace: ml, pod: classic, container: c, gpu: "1"}
            exp_annotations:
              summary: Container c of pod ml/classic holds all of GPU 1 on node a, and has not computed for 1d 0h 6m 0s.
              runbook: docs/operate/alerts.md#vgpuwholegpuidle
      - {alertname: VgpuWholeGpuIdle, eval_time: 30m}

  - name: one long hold is stale, but a series of short ones is not
    interval: 1m
    input_series:
      - series: 'kube_node_spec_taint{node="a", key="status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption", value="1"}'
        values: "1x20 stale"
      - series: 'kube_node_spec_taint{node="b", key="status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption", value="2"}'
        values: "1x5 stale"
      - series: 'kube_node_spec_taint{node="b", key="status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption", value="3"}'
        values: "_x6 1x5 stale"
      - {series: 'kube_node_spec_taint{node="c", key="nvidia.com/gpu", value="true"}', values: "1x30"}
      - {series: 'up{job="vgpu-manager", node="c", container="controller"}', values: "0x30"}
    alert_rule_test:
      - {alertname: VgpuNodeHeld, eval_time: 9m}
      - alertname: VgpuNodeHeld
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, node: a, value: "1"}
            exp_annotations:
              summary: >-
                A preemption has left its taint on node a. New pods cannot run there.
              runbook: docs/operate/alerts.md#vgpunodeheld
      - {alertname: VgpuNodeHeld, eval_time: 22m}
      - {alertname: VgpuServiceNotReady, eval_time: 22m}

  - name: a held GPU alerts only if its pod no longer waits, however long the victims need
    interval: 1m
    input_series:
      - {series: 'vgpu_controller_held_devices{state="active"}', values: "4x29 0x30"}
      - {series: 'vgpu_controller_held_devices{state="stale"}', values: "0x29 2x14 0x15"}
    alert_rule_test:
      - {alertname: VgpuGpuHeld, eval_time: 29m}
      - {alertname: VgpuGpuHeld, eval_time: 39m}
      - alertname: VgpuGpuHeld
        eval_time: 41m
        exp_alerts: &two_held_devices
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: >-
                A preemption has left its DeviceTaintRules on 2 devices. New pods cannot use their GPUs.
              runbook: docs/operate/alerts.md#vgpugpuheld
      - {alertname: VgpuGpuHeld, eval_time: 46m}

  - name: a controller that stops during a hold alerts until one is back, and one that stops without a hold does not
    interval: 1m
    input_series:
      - {series: 'vgpu_controller_held_devices{state="active", pod="first"}', values: "2x4 stale"}
      - {series: 'vgpu_controller_held_devices{state="active", pod="second"}', values: "_x30 0x4 stale"}
    alert_rule_test:
      - {alertname: VgpuGpuHeld, eval_time: 14m}
      - {alertname: VgpuGpuHeld, eval_time: 16m, exp_alerts: *two_held_devices}
      - {alertname: VgpuGpuHeld, eval_time: 31m}
      - {alertname: VgpuGpuHeld, eval_time: 60m}

  - name: a borrower above its share for over a day, one that reaches its maximum, and one that was stopped
    interval: 1m
    input_series:
      - {series: 'vgpu_container_memory_limit_bytes{node="a", namespace="n", pod="llm", container="c", gpu="0"}', values: "500x1600"}
      - {series: 'vgpu_container_memory_max_bytes{node="a", namespace="n", pod="llm", container="c", gpu="0"}', values: "6000x1600"}
      - {series: 'vgpu_container_memory_used_bytes{node="a", namespace="n", pod="llm", container="c", gpu="0"}', values: "5000x1600"}
      - {series: 'vgpu_container_memory_limit_bytes{node="a", namespace="n", pod="full", container="c", gpu="1"}', values: "500x100"}
      - {series: 'vgpu_container_memory_max_bytes{node="a", namespace="n", pod="full", container="c", gpu="1"}', values: "6000x100"}
      - {series: 'vgpu_container_memory_used_bytes{node="a", namespace="n", pod="full", container="c", gpu="1"}', values: "500x40 5940x60"}
      - {series: 'vgpu_dra_events_total{node="a", reason="borrower_stopped"}', values: "0+1x100"}
    alert_rule_test:
      - {alertname: VgpuMemoryFull, eval_time: 40m}
      - alertname: VgpuMemoryFull
        eval_time: 80m
        exp_alerts:
          - exp_labels: {severity: info, node: a, namespace: n, pod: full, container: c, gpu: "1"}
            exp_annotations:
              summary: Container c of pod n/full has used 99 % of its GPU memory for 30 minutes.
              runbook: docs/operate/alerts.md#vgpumemoryfull
    promql_expr_test:
      - expr: count by (alertname, pod) (count_over_time(ALERTS{alertstate="firing"}[1600m]))
        eval_time: 1600m
        exp_samples: [{labels: '{alertname="VgpuMemoryFull", pod="full"}', value: 1}]
      - expr: sum by (pod) (container:vgpu_memory_given:bytes)
        eval_time: 1600m
        exp_samples: [{labels: '{pod="llm"}', value: 500}]

  - name: two borrowers that fill their shares, of which one can borrow nothing
    interval: 1m
    input_series:
      - {series: 'vgpu_container_memory_limit_bytes{node="a", namespace="n", pod="held", container="c"}', values: "500x60"}
      - {series: 'vgpu_container_memory_max_bytes{node="a", namespace="n", pod="held", container="c"}', values: "6000x60"}
      - {series: 'vgpu_container_memory_used_bytes{node="a", namespace="n", pod="held", container="c"}', values: "495x60"}
      - {series: 'vgpu_container_at_memory_limit_seconds_total{node="a", namespace="n", pod="held", container="c"}', values: "0+60x60"}
      - {series: 'vgpu_container_memory_limit_bytes{node="a", namespace="n", pod="free", container="c"}', values: "500x60"}
      - {series: 'vgpu_container_memory_max_bytes{node="a", namespace="n", pod="free", container="c"}', values: "6000x60"}
      - {series: 'vgpu_container_memory_used_bytes{node="a", namespace="n", pod="free", container="c"}', values: "495x60"}
      - {series: 'vgpu_container_at_memory_limit_seconds_total{node="a", namespace="n", pod="free", container="c"}', values: "0x60"}
    alert_rule_test:
      - alertname: VgpuMemoryFull
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: info, node: a, namespace: n, pod: held, container: c}
            exp_annotations:
              summary: Container c of pod n/held has used 99 % of its GPU memory for 30 minutes.
              runbook: docs/operate/alerts.md#vgpumemoryfull
