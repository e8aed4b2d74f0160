# Written by the code of 8a044630d. Scenarios: driver-limits. Do not edit.
etc/vgpu-manager/boot-id:
  mode: '100600'
  text: 11111111-1111-4111-8111-111111111111
etc/vgpu-manager/claims/.trash:
  mode: '40700'
etc/vgpu-manager/claims/.writer:
  mode: '100600'
  text: ''
etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train:
  mode: '40751'
etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/binding.json:
  mode: '100640'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e00000000000000000000000000000000000000747261696e",
      "container": "train",
      "grants": [
        "1064af1a3a6f388a"
      ],
      "pod": {
        "name": "two-workers-0",
        "namespace": "research",
        "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
      },
      "runtime_id": "000000000b9c2a3e00000000000000000000000000000000000000747261696e",
      "schema": 2,
      "session": 2,
      "state": "created"
    }
etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config:
  mode: '40755'
etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config/pids.config:
  mode: '100644'
  text: |
    4000000
etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config/vgpu.config:
  mode: '100644'
  zlib: !!binary |
    eJztzr8KwjAQBvBWnMTBF7mSS5v+mQW7uuiepCmKYCEt9KV9CAt2yByo0/eDj2+54+5ybu9psjgk
    yWmp45L9kpJVVnEmmmRbwjRW6tyRKnqmwtYlNUZVJHvupKn7wjKH89M80Dz4l/MjiYh73o1Oe/uI
    /Xfy+vmOXY7wWTvd+E57vZFySufGMFWdsFR0qqbGsiYRCHd2Qcs1aZB//A0AAAAAAAAAAAAAAAAA
    AD9fXNoiBw==
etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/registry:
  mode: '40711'
? etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/registry/device-client
: mode: '100644'
  text: ''
? etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/registry/socket.sock
: mode: '140666'
etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "share",
          "namespace": "research",
          "uid": "0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "enforcement": "both",
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 8589934592
            },
            "device": "vgpu-0",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000",
            "grant": {
              "key": "1064af1a3a6f388a",
              "nonce": "b9ce7edc2ed3b3454ecfb5df7caa29e2"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "b4d79955ae585b22597bf0911a8a71893b59a63a266735cbb79fba33916bccfe"
    }
etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve:
  mode: '40751'
etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/binding.json:
  mode: '100640'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e000000000000000000000000000000000000007365727665",
      "container": "serve",
      "grants": [
        "e75d906c1a890442"
      ],
      "pod": {
        "name": "two-workers-0",
        "namespace": "research",
        "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
      },
      "runtime_id": "000000000b9c2a3e000000000000000000000000000000000000007365727665",
      "schema": 2,
      "session": 2,
      "state": "created"
    }
etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/config:
  mode: '40755'
etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/config/pids.config:
  mode: '100644'
  text: |
    4000001
etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/config/vgpu.config:
  mode: '100644'
  zlib: !!binary |
    eJztzrEKwjAQBuBWnMTBF7mSi03bzIJdXXRP0hTBoZCKfWkfwgwVi2OhLv4f/PzLHXfHQ31Jk2iT
    JLtY25h1TMEqKzkTOlmWsNpJs/ek8pYpd1VB2qqSZMuNtFWbO+bp/H3oaOjCzYeexIx7wffeBHed
    +2/vw8PPXZ7hOXb6w5v/qD6dSXll9tYylY1wlDeqIu3YkPiQ053VpJsxb+lXAwAAAAAAAAAAAAAA
    AAAs7QU57iJy
etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/registry:
  mode: '40711'
? etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/registry/device-client
: mode: '100644'
  text: ''
? etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/registry/socket.sock
: mode: '140666'
etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "lean",
          "namespace": "research",
          "uid": "2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "compute_policy": "none",
        "enforcement": "driver",
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-2-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 8589934592
            },
            "device": "vgpu-2",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002",
            "grant": {
              "key": "e75d906c1a890442",
              "nonce": "1a8371268c464dd85da0bd0464340376"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "f1e5e0fabb4c3826c3cfd999698614f45b0d7280b0b5211bd9a9cffcc1d66f5d"
    }
etc/vgpu-manager/health.json:
  mode: '100600'
  text: |-
    {
      "boot_id": "11111111-1111-4111-8111-111111111111",
      "driver_load": null,
      "gpus": {
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000": {
          "benign_xid": null,
          "critical_xid": null,
          "excused_action": 0,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "needs_reset": false,
          "recoveries": 0,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001": {
          "benign_xid": null,
          "critical_xid": null,
          "excused_action": 0,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "needs_reset": false,
          "recoveries": 0,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002": {
          "benign_xid": null,
          "critical_xid": null,
          "excused_action": 0,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "needs_reset": false,
          "recoveries": 0,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000003": {
          "benign_xid": null,
          "critical_xid": null,
          "excused_action": 0,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "needs_reset": false,
          "recoveries": 0,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000004": {
          "benign_xid": null,
          "critical_xid": null,
          "excused_action": 0,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "needs_reset": false,
          "recoveries": 0,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005": {
          "benign_xid": null,
          "critical_xid": null,
          "excused_action": 0,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "needs_reset": false,
          "recoveries": 0,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000006": {
          "benign_xid": null,
          "critical_xid": null,
          "excused_action": 0,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "needs_reset": false,
          "recoveries": 0,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000007": {
          "benign_xid": null,
          "critical_xid": null,
          "excused_action": 0,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "needs_reset": false,
          "recoveries": 0,
          "recovery_action": 0,
          "uncorrected_errors": 0
        }
      },
      "migs": {},
      "schema": 1
    }
var/run/cdi/k8s.manager.nvidia.com-claim_shared.memory-only.json:
  mode: '100600'
  text: '{"cdiVersion":"0.5.0","kind":"k8s.manager.nvidia.com/claim","containerEdits":{"env":["NVIDIA_VISIBLE_DEVICES=void","TRITON_LIBCUDA_PATH=/usr/lib64"],"deviceNodes":[{"path":"/dev/nvidiactl","hostPath":"$NODE/dev/nvidiactl"},{"path":"/dev/nvidia-uvm","hostPath":"$NODE/dev/nvidia-uvm"},{"path":"/dev/nvidia-uvm-tools","hostPath":"$NODE/dev/nvidia-uvm-tools"}],"mounts":[{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib64/libcuda.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib64/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib/libcuda.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib64/libnvidia-ml.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib/libnvidia-ml.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.615.71.09","containerPath":"/usr/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.615.71.09","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.615.71.09","containerPath":"/usr/lib/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/local/nvidia/lib64/libcuda.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/local/nvidia/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.615.71.09","containerPath":"/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/local/nvidia/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton","containerPath":"/etc/vgpu-manager","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]},"devices":[{"name":"2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-2-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_e75d906c1a890442=2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/1a8371268c464dd85da0bd0464340376","MANAGER_VGPU_CLAIM_UID=2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia2","hostPath":"$NODE/dev/nvidia2"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/2f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}}]}'
var/run/cdi/k8s.manager.nvidia.com-claim_shared.vgpu.json:
  mode: '100600'
  text: '{"cdiVersion":"0.5.0","kind":"k8s.manager.nvidia.com/claim","containerEdits":{"env":["NVIDIA_VISIBLE_DEVICES=void","TRITON_LIBCUDA_PATH=/usr/lib64"],"deviceNodes":[{"path":"/dev/nvidiactl","hostPath":"$NODE/dev/nvidiactl"},{"path":"/dev/nvidia-uvm","hostPath":"$NODE/dev/nvidia-uvm"},{"path":"/dev/nvidia-uvm-tools","hostPath":"$NODE/dev/nvidia-uvm-tools"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib64/libnvidia-ml.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib/libnvidia-ml.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/lib/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.615.71.09","containerPath":"/usr/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.615.71.09","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.615.71.09","containerPath":"/usr/lib/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.615.71.09","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.615.71.09","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.615.71.09","containerPath":"/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/local/nvidia/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.615.71.09","containerPath":"/usr/lib64/real-libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton","containerPath":"/etc/vgpu-manager","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/libvgpu-control.so","containerPath":"/etc/vgpu-manager/driver/libvgpu-control.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/ld.so.preload","containerPath":"/etc/ld.so.preload","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"tmpfs","containerPath":"/etc/vgpu-ledger","options":["rw","nosuid","nodev","noexec","size=2m","nr_inodes=64","mode=0777"],"type":"tmpfs"}]},"devices":[{"name":"0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_1064af1a3a6f388a=0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/b9ce7edc2ed3b3454ecfb5df7caa29e2","MANAGER_VGPU_CLAIM_UID=0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia0","hostPath":"$NODE/dev/nvidia0"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}}]}'
