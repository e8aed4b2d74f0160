# Written by the code of 8a044630d. Scenarios: joined unclaimed. Do not edit.
etc/vgpu-manager/boot-id:
  mode: '100600'
  text: 11111111-1111-4111-8111-111111111111
etc/vgpu-manager/claims/.trash:
  mode: '40700'
etc/vgpu-manager/claims/.writer:
  mode: '100600'
  text: ''
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_sidecar:
  mode: '40751'
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_sidecar/binding.json:
  mode: '100640'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e000000000000000000000000000000000073696465636172",
      "container": "sidecar",
      "grants": [
        "695aae17cc47c7c4"
      ],
      "pod": {
        "name": "two-workers-0",
        "namespace": "research",
        "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
      },
      "runtime_id": "000000000b9c2a3e000000000000000000000000000000000073696465636172",
      "schema": 2,
      "session": 2,
      "state": "created"
    }
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_sidecar/config:
  mode: '40755'
? etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_sidecar/config/pids.config
: mode: '100644'
  text: |
    4000005
? etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_sidecar/config/vgpu.config
: mode: '100644'
  zlib: !!binary |
    eJztzr0KwjAUBeAUnMTBF7klSRPbbIJgVxfd81cUh0Iq9KV9CDM4BDcL3c4Hh7Pcy73nU3+rWLZl
    bJ9rl7PJ0ZrXhte8Zeviznhpm0haDYKU7w5knG5JDiJI1w3KC1HOv+aR5jE9Y5qIL7iX4hRt8vel
    /06PEL1NS9f/9v52tfKd/nIlHbVtnBPUBu5JBd2R8cISLxQrx7JlTij+/G0AAAAAAAAAAAAAAAAA
    AFjXB9PhI24=
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_sidecar/registry:
  mode: '40711'
? etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_sidecar/registry/device-client
: mode: '100644'
  text: ''
? etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_sidecar/registry/socket.sock
: mode: '140666'
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train:
  mode: '40751'
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/binding.json:
  mode: '100640'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e00000000000000000000000000000000000000747261696e",
      "container": "train",
      "grants": [
        "bb62a6ec338f0a88"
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
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config:
  mode: '40755'
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config/pids.config:
  mode: '100644'
  text: |
    4000000
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/config/vgpu.config:
  mode: '100644'
  zlib: !!binary |
    eJztzrEKwjAQBuBWnMTBF7mSxMQ2s2BXF92TNEURLKSFvrQPYcAOmQN1+j/4+Zc77i7n9l4W0a4o
    DrH2MdsYpVilWcXqYl3MaifM0ZOSPSfpmhNpq2oSPe+EbXrpOE/np3mgeQgvH0ZiGfeCH70J7pH7
    7xTM8527nOGzdLnynfZ6I+WVOVrLqe6YI9mphrTjhlgi3dkkLZaUSf7xNwAAAAAAAAAAAAAAAAAA
    /HwB/SYiBA==
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/registry:
  mode: '40711'
? etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/registry/device-client
: mode: '100644'
  text: ''
? etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train/registry/socket.sock
: mode: '140666'
etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "joined",
          "namespace": "research",
          "uid": "df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 8589934592
            },
            "device": "vgpu-0",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000",
            "grant": {
              "key": "bb62a6ec338f0a88",
              "nonce": "2bc74686cf53baeabcec14b32946f5ec"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          },
          {
            "cdi_device": "df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-sidecar-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 1073741824
            },
            "device": "vgpu-0",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000",
            "grant": {
              "key": "695aae17cc47c7c4",
              "nonce": "edc74a34cad08d423dcdffa3c071e9b6"
            },
            "own": {
              "compute_policy": "balance",
              "max_memory_bytes": 2147483648
            },
            "pool": "node-a",
            "request": "sidecar",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "9defabfeab668114d6bc4831ce4459f740e3fbf5b5acad7af73535bbca5beffb"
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
handover/containers:
  mode: '40755'
handover/containers/.unclaimed.json:
  mode: '100644'
  text: '[{"runtime_id": "eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee",
    "pod": {"uid": "0b7e4a1c-2f63-4d0e-9b5a-000000000000", "namespace": "team-a",
    "name": "train-0", "runtime_handler": "nvidia"}, "container": "late", "devices":
    "all", "only_monitors": false, "is_too_late": true}, {"runtime_id": "ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff",
    "pod": {"uid": "0b7e4a1c-2f63-4d0e-9b5a-000000000000", "namespace": "team-a",
    "name": "train-0", "runtime_handler": "nvidia"}, "container": "exporter", "devices":
    "0,1", "only_monitors": true, "is_too_late": false}]'
var/run/cdi/k8s.manager.nvidia.com-claim_shared.vgpu.json:
  mode: '100600'
  text: '{"cdiVersion":"0.5.0","kind":"k8s.manager.nvidia.com/claim","containerEdits":{"env":["NVIDIA_VISIBLE_DEVICES=void","TRITON_LIBCUDA_PATH=/usr/lib64"],"deviceNodes":[{"path":"/dev/nvidiactl","hostPath":"$NODE/dev/nvidiactl"},{"path":"/dev/nvidia-uvm","hostPath":"$NODE/dev/nvidia-uvm"},{"path":"/dev/nvidia-uvm-tools","hostPath":"$NODE/dev/nvidia-uvm-tools"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/local/nvidia/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib64/real-libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton","containerPath":"/etc/vgpu-manager","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/libvgpu-control.so","containerPath":"/etc/vgpu-manager/driver/libvgpu-control.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/ld.so.preload","containerPath":"/etc/ld.so.preload","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"tmpfs","containerPath":"/etc/vgpu-ledger","options":["rw","nosuid","nodev","noexec","size=2m","nr_inodes=64","mode=0777"],"type":"tmpfs"}]},"devices":[{"name":"df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_bb62a6ec338f0a88=df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/2bc74686cf53baeabcec14b32946f5ec","MANAGER_VGPU_CLAIM_UID=df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia0","hostPath":"$NODE/dev/nvidia0"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}},{"name":"df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-sidecar-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_695aae17cc47c7c4=df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/sidecar/edc74a34cad08d423dcdffa3c071e9b6","MANAGER_VGPU_CLAIM_UID=df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia0","hostPath":"$NODE/dev/nvidia0"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/df0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}}]}'
