# Written by the code of 8a044630d. Scenarios: borrowing ledger. Do not edit.
container/ledger:
  mode: '100666'
  zlib: !!binary |
    eJzt0bEJhEAQBdBZMbjQEsxMDCzFmmzLwBoMrEf3zhOswAV5D4Y/k32YFBFVnnWMSx3NL9vgcdt4
    O84/fMo0AQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAOBl+vRf
    9ixH+81lHrqpZCsAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAo4AApdA0u
etc/vgpu-manager/boot-id:
  mode: '100600'
  text: 11111111-1111-4111-8111-111111111111
etc/vgpu-manager/claims/.trash:
  mode: '40700'
etc/vgpu-manager/claims/.writer:
  mode: '100600'
  text: ''
etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train:
  mode: '40751'
etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/binding.json:
  mode: '100640'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e00000000000000000000000000000000000000747261696e",
      "container": "train",
      "grants": [
        "29b6b87a71dc7e2c"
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
etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config:
  mode: '40755'
etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config/pids.config:
  mode: '100644'
  text: |
    4000000
? etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config/totals.config
: mode: '100644'
  zlib: !!binary |
    eJxjYGBgYGYYOAAAAfQABA==
etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config/vgpu.config:
  mode: '100644'
  zlib: !!binary |
    eJztzrEKwjAUBdBUncTBH3kliYltZsGuLronaYoiWEgL/Wk/wgwd4lrodg9c7vJe8q6X5lGwZM/Y
    MdUhZZeiNS8NL3nF1sWd8dKeAmnVCVK+PpNxuiLZiVa6ulNeiHx+nHqa+vgOcSC+4L8YhmCjfy69
    d4z29Vm6vMB37mKl9zdzN7c76aDtyTlBVcs9qVbXZLywxDP57jZrOafIsubdAAAAAAAAAAAAAAAA
    AADw7wd0tSII
etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/registry:
  mode: '40711'
? etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/registry/device-client
: mode: '100644'
  text: ''
? etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/registry/socket.sock
: mode: '140666'
etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "borrower",
          "namespace": "research",
          "uid": "cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "max_memory_bytes": 12884901888,
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 8589934592
            },
            "device": "vgpu-0",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000",
            "grant": {
              "key": "29b6b87a71dc7e2c",
              "nonce": "67ce8af0f911abea03e8b1146d13b844"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "08bddd365c81009ce3f8aa2285e61dd1471b07ea7700ed6a3b4c4e70deabad6c"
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
etc/vgpu-manager/registered-processes.json:
  mode: '100600'
  text: '{"containers": {"000000000b9c2a3e00000000000000000000000000000000000000747261696e":
    [{"pid": 4000000, "started_ticks": 1000}]}, "schema": 1}'
etc/vgpu-manager/reserved-memory.json:
  mode: '100600'
  text: '{"gpus": {"GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000": 8589934592}, "schema":
    1}'
var/run/cdi/k8s.manager.nvidia.com-claim_shared.vgpu.json:
  mode: '100600'
  text: '{"cdiVersion":"0.5.0","kind":"k8s.manager.nvidia.com/claim","containerEdits":{"env":["NVIDIA_VISIBLE_DEVICES=void","TRITON_LIBCUDA_PATH=/usr/lib64"],"deviceNodes":[{"path":"/dev/nvidiactl","hostPath":"$NODE/dev/nvidiactl"},{"path":"/dev/nvidia-uvm","hostPath":"$NODE/dev/nvidia-uvm"},{"path":"/dev/nvidia-uvm-tools","hostPath":"$NODE/dev/nvidia-uvm-tools"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/local/nvidia/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib64/real-libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton","containerPath":"/etc/vgpu-manager","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/libvgpu-control.so","containerPath":"/etc/vgpu-manager/driver/libvgpu-control.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/ld.so.preload","containerPath":"/etc/ld.so.preload","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"tmpfs","containerPath":"/etc/vgpu-ledger","options":["rw","nosuid","nodev","noexec","size=2m","nr_inodes=64","mode=0777"],"type":"tmpfs"}]},"devices":[{"name":"cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_29b6b87a71dc7e2c=cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/67ce8af0f911abea03e8b1146d13b844","MANAGER_VGPU_CLAIM_UID=cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia0","hostPath":"$NODE/dev/nvidia0"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/cf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}}]}'
