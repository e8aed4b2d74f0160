# Written by the code of c4574b2. Scenarios: two-claims eager cgroup-mode. Do not edit.
etc/vgpu-manager/claims/.trash:
  mode: '40700'
etc/vgpu-manager/claims/.writer:
  mode: '100600'
  text: ''
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40711'
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both:
  mode: '40711'
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/binding.json:
  mode: '100600'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e0000000000000000000000000000000000000000626f7468",
      "container": "both",
      "grants": [
        "65e6c19952f98712",
        "6ddec4a69fee7268"
      ],
      "pod": {
        "name": "two-workers-0",
        "namespace": "research",
        "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
      },
      "runtime_id": "000000000b9c2a3e0000000000000000000000000000000000000000626f7468",
      "schema": 1,
      "session": 2,
      "state": "created"
    }
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/config:
  mode: '40755'
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/config/pids.config:
  mode: '100644'
  text: |
    4000002
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/config/vgpu.config:
  mode: '100644'
  zlib: !!binary |
    eJzt0rEKwjAQBuBUnMTBF7mSxJxtZ8GuLronaYrgUEgLfWkfwg4FO5ZCHfT/4OeWHH+Gu5zLeyIG
    OyEOw9gP2Q5hlmkhU5mJdUlXeG2PgdjUiozPT1Q4zkjXqtIur41Xavq+6xvqm/gMsSW5oC+GNtjo
    H0v/65pu8e4Sr3Em3yyFv1Neb8SB7dE5RVklPZmKcyq8siQ/zHRnM5l6TDKJEPPvdmY/r9UPAAAA
    AAAAAAAAAAAA8AveSm0rzg==
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 1,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "home",
          "namespace": "research",
          "uid": "4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-4-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 8589934592
            },
            "device": "vgpu-4",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000004",
            "grant": {
              "key": "65e6c19952f98712",
              "nonce": "b7fc6a6b808721110eb6d63cf88c04f9"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 1,
      "sha256": "e40afc0936427696d6dd165e25898d13830afbb26a44402a3a5fbea299ac7a61"
    }
etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40711'
etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both:
  mode: '40711'
etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/binding.json:
  mode: '100600'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e0000000000000000000000000000000000000000626f7468",
      "container": "both",
      "grants": [
        "6ddec4a69fee7268"
      ],
      "home": "4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
      "pod": {
        "name": "two-workers-0",
        "namespace": "research",
        "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
      },
      "runtime_id": "000000000b9c2a3e0000000000000000000000000000000000000000626f7468",
      "schema": 2,
      "session": 2,
      "state": "created"
    }
etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 1,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "further",
          "namespace": "research",
          "uid": "5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-5-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 8589934592
            },
            "device": "vgpu-5",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005",
            "grant": {
              "key": "6ddec4a69fee7268",
              "nonce": "adbe5a58c6fa83f1ffced47c9b064944"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 1,
      "sha256": "ef8453158d080e93cc2c850ba0e0b87c761055233d6e1683a93756e86ce1eee9"
    }
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40711'
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5:
  mode: '40711'
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/binding.json:
  mode: '100600'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e00000000000000000000000000000000000000007761726d",
      "container": "warm",
      "grants": [
        "5cc8bce0d375e29d"
      ],
      "pod": {
        "name": "two-workers-0",
        "namespace": "research",
        "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
      },
      "runtime_id": "000000000b9c2a3e00000000000000000000000000000000000000007761726d",
      "schema": 1,
      "session": 0,
      "state": "created"
    }
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/config:
  mode: '40755'
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/config/pids.config:
  mode: '100644'
  text: |
    4000003
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/config/vgpu.config:
  mode: '100644'
  zlib: !!binary |
    eJzt079qwzAQBnA5dAoZ8iIXdLJOtudAsmZpdv0zhVICSsEv3YeIA4FoyuDSTt8PPr7ljtOiw/54
    btRsrdR2rs2ctzkiejfone7U39JhiMa3mcSOTDb2joYgHZmRkwn9aCNzPf89XWi6lM9crqQX3Cv5
    mn2JH0vfO/nytXT3bsxOO58SmSRC1rlMwfhISXIbWTz3bOr5n0c3vzkKAC8dT+8kWXwbAlOXdCSb
    pKchsif95OqdVdXmkaaKUvi3AAAAAAAAAAAAAAAA8L9u/gAraw==
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 3,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "eager",
          "namespace": "research",
          "uid": "6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "eager": {
          "partitions": [
            {
              "containers": [
                {
                  "kind": "app",
                  "name": "warm"
                }
              ],
              "name": "cg-0d0892ba9de5",
              "register_uuid": "fe606add-2d55-466e-b2ac-d5e3c15a1812",
              "requests": [
                "gpu"
              ]
            }
          ],
          "pod": {
            "name": "two-workers-0",
            "namespace": "research",
            "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
          },
          "reason": "nri_disabled"
        },
        "mode": "eager",
        "results": [
          {
            "cdi_device": "6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-6-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 8589934592
            },
            "device": "vgpu-6",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000006",
            "grant": {
              "key": "5cc8bce0d375e29d",
              "nonce": "50d17d7b9d1e3ecaefabf95882b9b41f"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 3,
      "sha256": "f98b5d96ff9fd57656f4b4bf61129896f8c05520f51be7bf928e275229d05619"
    }
etc/vgpu-manager/claims/7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40711'
etc/vgpu-manager/claims/7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 3,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "cgroup-mode",
          "namespace": "research",
          "uid": "7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "compatibility_mode": 101,
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-7-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 8589934592
            },
            "device": "vgpu-7",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000007",
            "grant": {
              "key": "a4d6759a6daeabc7",
              "nonce": "666723e3cde8a301d0df548e144eb846"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 3,
      "sha256": "b58f42de93b11ac9491b0a0b5214a453ea3213985b52c0caaa288dbf8d6f7fb5"
    }
etc/vgpu-manager/health.json:
  mode: '100600'
  text: |-
    {
      "boot_id": "11111111-1111-4111-8111-111111111111",
      "gpus": {
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000": {
          "benign_xid": null,
          "critical_xid": null,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001": {
          "benign_xid": null,
          "critical_xid": null,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002": {
          "benign_xid": null,
          "critical_xid": null,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000003": {
          "benign_xid": null,
          "critical_xid": null,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000004": {
          "benign_xid": null,
          "critical_xid": null,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005": {
          "benign_xid": null,
          "critical_xid": null,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000006": {
          "benign_xid": null,
          "critical_xid": null,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "recovery_action": 0,
          "uncorrected_errors": 0
        },
        "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000007": {
          "benign_xid": null,
          "critical_xid": null,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "recovery_action": 0,
          "uncorrected_errors": 0
        }
      },
      "schema": 1
    }
var/run/cdi/k8s.manager.nvidia.com-claim_4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.json:
  mode: '100600'
  text: |-
    {
      "cdiVersion": "0.5.0",
      "kind": "k8s.manager.nvidia.com/claim",
      "devices": [
        {
          "name": "4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-4-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
          "containerEdits": {
            "env": [
              "VGPU_GRANT_65e6c19952f98712=4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/b7fc6a6b808721110eb6d63cf88c04f9",
              "MANAGER_VGPU_CLAIM_UID=4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "MANAGER_COMPATIBILITY_MODE=236",
              "LD_LIBRARY_PATH=/usr/local/nvidia/lib64",
              "NVIDIA_VISIBLE_DEVICES=void"
            ],
            "deviceNodes": [
              {
                "path": "/dev/nvidia4",
                "hostPath": "$NODE/dev/nvidia4"
              },
              {
                "path": "/dev/nvidiactl",
                "hostPath": "$NODE/dev/nvidiactl"
              },
              {
                "path": "/dev/nvidia-uvm",
                "hostPath": "$NODE/dev/nvidia-uvm"
              },
              {
                "path": "/dev/nvidia-uvm-tools",
                "hostPath": "$NODE/dev/nvidia-uvm-tools"
              }
            ],
            "mounts": [
              {
                "hostPath": "$NODE/etc/vgpu-manager/skeleton",
                "containerPath": "/etc/vgpu-manager",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/registry",
                "containerPath": "/etc/vgpu-manager/registry",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so.v1.0.0",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
                "containerPath": "/usr/bin/nvidia-smi",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              }
            ]
          }
        }
      ]
    }
var/run/cdi/k8s.manager.nvidia.com-claim_5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.json:
  mode: '100600'
  text: |-
    {
      "cdiVersion": "0.5.0",
      "kind": "k8s.manager.nvidia.com/claim",
      "devices": [
        {
          "name": "5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-5-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
          "containerEdits": {
            "env": [
              "VGPU_GRANT_6ddec4a69fee7268=5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/adbe5a58c6fa83f1ffced47c9b064944",
              "MANAGER_VGPU_CLAIM_UID=5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "MANAGER_COMPATIBILITY_MODE=236",
              "LD_LIBRARY_PATH=/usr/local/nvidia/lib64",
              "NVIDIA_VISIBLE_DEVICES=void"
            ],
            "deviceNodes": [
              {
                "path": "/dev/nvidia5",
                "hostPath": "$NODE/dev/nvidia5"
              },
              {
                "path": "/dev/nvidiactl",
                "hostPath": "$NODE/dev/nvidiactl"
              },
              {
                "path": "/dev/nvidia-uvm",
                "hostPath": "$NODE/dev/nvidia-uvm"
              },
              {
                "path": "/dev/nvidia-uvm-tools",
                "hostPath": "$NODE/dev/nvidia-uvm-tools"
              }
            ],
            "mounts": [
              {
                "hostPath": "$NODE/etc/vgpu-manager/skeleton",
                "containerPath": "/etc/vgpu-manager",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/registry",
                "containerPath": "/etc/vgpu-manager/registry",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so.v1.0.0",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
                "containerPath": "/usr/bin/nvidia-smi",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              }
            ]
          }
        }
      ]
    }
var/run/cdi/k8s.manager.nvidia.com-claim_6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.json:
  mode: '100600'
  text: |-
    {
      "cdiVersion": "0.5.0",
      "kind": "k8s.manager.nvidia.com/claim",
      "devices": [
        {
          "name": "6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-6-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
          "containerEdits": {
            "env": [
              "VGPU_GRANT_5cc8bce0d375e29d=6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/50d17d7b9d1e3ecaefabf95882b9b41f",
              "MANAGER_VGPU_CLAIM_UID=6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "MANAGER_COMPATIBILITY_MODE=236",
              "VGPU_POD_NAME=two-workers-0",
              "VGPU_POD_NAMESPACE=research",
              "VGPU_POD_UID=0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11",
              "VGPU_CONTAINER_NAME=warm",
              "MANAGER_CLIENT_REGISTER_UUID=fe606add-2d55-466e-b2ac-d5e3c15a1812",
              "LD_LIBRARY_PATH=/usr/local/nvidia/lib64",
              "NVIDIA_VISIBLE_DEVICES=void"
            ],
            "deviceNodes": [
              {
                "path": "/dev/nvidia6",
                "hostPath": "$NODE/dev/nvidia6"
              },
              {
                "path": "/dev/nvidiactl",
                "hostPath": "$NODE/dev/nvidiactl"
              },
              {
                "path": "/dev/nvidia-uvm",
                "hostPath": "$NODE/dev/nvidia-uvm"
              },
              {
                "path": "/dev/nvidia-uvm-tools",
                "hostPath": "$NODE/dev/nvidia-uvm-tools"
              }
            ],
            "mounts": [
              {
                "hostPath": "$NODE/etc/vgpu-manager/skeleton",
                "containerPath": "/etc/vgpu-manager",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/registry",
                "containerPath": "/etc/vgpu-manager/registry",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so.v1.0.0",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/config",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "tmpfs",
                "containerPath": "/tmp/.vgpu_lock",
                "options": [
                  "rw",
                  "nosuid",
                  "nodev",
                  "noexec",
                  "size=2m",
                  "nr_inodes=64",
                  "mode=0777"
                ],
                "type": "tmpfs"
              },
              {
                "hostPath": "tmpfs",
                "containerPath": "/tmp/.vmem_node",
                "options": [
                  "rw",
                  "nosuid",
                  "nodev",
                  "noexec",
                  "size=2m",
                  "nr_inodes=64",
                  "mode=0777"
                ],
                "type": "tmpfs"
              },
              {
                "hostPath": "tmpfs",
                "containerPath": "/tmp/.sm_node",
                "options": [
                  "rw",
                  "nosuid",
                  "nodev",
                  "noexec",
                  "size=2m",
                  "nr_inodes=64",
                  "mode=0777"
                ],
                "type": "tmpfs"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
                "containerPath": "/usr/bin/nvidia-smi",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              }
            ]
          }
        }
      ]
    }
var/run/cdi/k8s.manager.nvidia.com-claim_7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.json:
  mode: '100600'
  text: |-
    {
      "cdiVersion": "0.5.0",
      "kind": "k8s.manager.nvidia.com/claim",
      "devices": [
        {
          "name": "7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-7-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
          "containerEdits": {
            "env": [
              "VGPU_GRANT_a4d6759a6daeabc7=7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/666723e3cde8a301d0df548e144eb846",
              "MANAGER_VGPU_CLAIM_UID=7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "MANAGER_COMPATIBILITY_MODE=101",
              "LD_LIBRARY_PATH=/usr/local/nvidia/lib64",
              "NVIDIA_VISIBLE_DEVICES=void"
            ],
            "deviceNodes": [
              {
                "path": "/dev/nvidia7",
                "hostPath": "$NODE/dev/nvidia7"
              },
              {
                "path": "/dev/nvidiactl",
                "hostPath": "$NODE/dev/nvidiactl"
              },
              {
                "path": "/dev/nvidia-uvm",
                "hostPath": "$NODE/dev/nvidia-uvm"
              },
              {
                "path": "/dev/nvidia-uvm-tools",
                "hostPath": "$NODE/dev/nvidia-uvm-tools"
              }
            ],
            "mounts": [
              {
                "hostPath": "$NODE/etc/vgpu-manager/skeleton",
                "containerPath": "/etc/vgpu-manager",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/registry",
                "containerPath": "/etc/vgpu-manager/registry",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so.v1.0.0",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "/proc",
                "containerPath": "/etc/vgpu-manager/.host_proc",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
                "containerPath": "/usr/bin/nvidia-smi",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind"
                ]
              }
            ]
          }
        }
      ]
    }
