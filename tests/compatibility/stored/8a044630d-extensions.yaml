# Written by the code of 8a044630d. Scenarios: resize attach. Do not edit.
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
    eJztzrEKwjAUBdBUncTBH3klaRPbgptgVxfdkzRFESykhf60H2GGDnENdLsHLnd5L3nXS/vIWLBn
    7BjqELILUYrnDc95xdbFTWMLXTpSshckbX2ixqiKil50hal7aYWI56d5oHnwb+dH4gn/eTc67e0z
    9d7J69cndTnBd+lspfc3S7e3OymndGmMoKrjlmSnamqs0MQj8e426vOSLMqadwMAAAAAAAAAAAAA
    AAAAwL8fxwsiHA==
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
              "nonce": "d55fb0236be1c3d328a35ec7e1a7f3c2"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "1b07b75243485c1823af5f938eb6955e7aa422e8e7f85e73669bf9c94813162b"
    }
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook:
  mode: '40751'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/binding.json:
  mode: '100640'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e000000000000000000000000000000006e6f7465626f6f6b",
      "container": "notebook",
      "grants": [
        "e60f141ab4b9ab7b"
      ],
      "pod": {
        "name": "two-workers-0",
        "namespace": "research",
        "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
      },
      "runtime_id": "000000000b9c2a3e000000000000000000000000000000006e6f7465626f6f6b",
      "schema": 2,
      "session": 2,
      "state": "created"
    }
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/config:
  mode: '40755'
? etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/config/pids.config
: mode: '100644'
  text: |
    4000004
? etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/config/vgpu.config
: mode: '100644'
  zlib: !!binary |
    eJzt1LEKwjAUBdBGnIqDP/JKUhPbzoJdXXRP0hShYCAt9Kf9CDsUjKMFu3gPXO7ywsv0zqf6xpJJ
    miT7qXZTtlOU4lnFM14kv8VNZXN9cKRkK0ja8kiVUQXlrWhyU7bSChHPD6On0YfOhZ74gn3B9U4H
    e1/634cfnPG+W/r+W8+52VoLAWA1m7nry5WUU/pgjKCi4ZZko0qqrNDE3z7OMYs6ncOixDMAAAAA
    AAAAAAAAAADwH16umCL+
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/gates:
  mode: '40700'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/gates/nvidia0:
  mode: '20000'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/gates/nvidia1:
  mode: '20000'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/gates/nvidia2:
  mode: '20000'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/gates/nvidia4:
  mode: '20000'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/gates/nvidia5:
  mode: '20000'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/gates/nvidia6:
  mode: '20000'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/gates/nvidia7:
  mode: '20666'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/registry:
  mode: '40711'
? etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/registry/device-client
: mode: '100644'
  text: ''
? etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_notebook/registry/socket.sock
: mode: '140666'
etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "opt-in",
          "namespace": "research",
          "uid": "8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-hotplug-hotplug-8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c77",
            "device": "hotplug",
            "gpu_uuid": "",
            "gpus": [
              "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000",
              "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001",
              "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002",
              "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000004",
              "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005",
              "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000006",
              "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000007"
            ],
            "grant": {
              "key": "e60f141ab4b9ab7b",
              "nonce": "fb93fef672a0e953b65d27a4ad76bed7"
            },
            "kind": "hotplug",
            "pool": "node-a",
            "request": "hotplug",
            "share_id": "8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c77"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "9349eb8f8f6788f2a726adea76ffeed2def7c6e44c809dab983e87a3984b32fe"
    }
etc/vgpu-manager/claims/af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "resize",
          "namespace": "research",
          "uid": "af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "extension": {
          "container": "train",
          "home": "0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
          "pod": {
            "name": "two-workers-0",
            "namespace": "research",
            "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
          },
          "state": "active"
        },
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-more-vgpu-0-8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c78",
            "consumed": {
              "cores": 10,
              "memory_bytes": 4294967296
            },
            "device": "vgpu-0",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000",
            "grant": {
              "key": "381fd1b8a42c88bc",
              "nonce": "8c9df3fd1e18f949766dc38b488ba22f"
            },
            "pool": "node-a",
            "request": "more",
            "share_id": "8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c78"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "07db2682ed5de49b56bee96ce0c411a4e61cb47e2cc53ca402355c9768effed8"
    }
etc/vgpu-manager/claims/af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/companion:
  mode: '40755'
etc/vgpu-manager/claims/af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/companion/active:
  mode: '100644'
  text: ''
etc/vgpu-manager/claims/bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "attach",
          "namespace": "research",
          "uid": "bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "extension": {
          "container": "notebook",
          "home": "8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
          "pod": {
            "name": "two-workers-0",
            "namespace": "research",
            "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
          },
          "state": "active"
        },
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-more-vgpu-7-8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c78",
            "consumed": {
              "cores": 10,
              "memory_bytes": 4294967296
            },
            "device": "vgpu-7",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000007",
            "grant": {
              "key": "645455dacb34e0a0",
              "nonce": "68e0b0fea7c08f1323d77baa21bc5e30"
            },
            "pool": "node-a",
            "request": "more",
            "share_id": "8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c78"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "c679b7588eed03b9e649459ce1662a07fd36fb96f80860ac21a81d2c9da96d1e"
    }
etc/vgpu-manager/claims/bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/companion:
  mode: '40755'
etc/vgpu-manager/claims/bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/companion/active:
  mode: '100644'
  text: ''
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
var/run/cdi/k8s.manager.nvidia.com-claim_af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.json:
  mode: '100600'
  text: '{"cdiVersion":"0.5.0","kind":"k8s.manager.nvidia.com/claim","devices":[{"name":"af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-more-vgpu-0-8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c78","containerEdits":{"env":["NVIDIA_VISIBLE_DEVICES=void"],"deviceNodes":[],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/af0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/companion","containerPath":"/run/vgpu-extension","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}}]}'
var/run/cdi/k8s.manager.nvidia.com-claim_bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.json:
  mode: '100600'
  text: '{"cdiVersion":"0.5.0","kind":"k8s.manager.nvidia.com/claim","devices":[{"name":"bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-more-vgpu-7-8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c78","containerEdits":{"env":["NVIDIA_VISIBLE_DEVICES=void"],"deviceNodes":[],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/bf0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/companion","containerPath":"/run/vgpu-extension","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}}]}'
var/run/cdi/k8s.manager.nvidia.com-claim_shared.vgpu.json:
  mode: '100600'
  text: '{"cdiVersion":"0.5.0","kind":"k8s.manager.nvidia.com/claim","containerEdits":{"env":["NVIDIA_VISIBLE_DEVICES=void","TRITON_LIBCUDA_PATH=/usr/lib64"],"deviceNodes":[{"path":"/dev/nvidiactl","hostPath":"$NODE/dev/nvidiactl"},{"path":"/dev/nvidia-uvm","hostPath":"$NODE/dev/nvidia-uvm"},{"path":"/dev/nvidia-uvm-tools","hostPath":"$NODE/dev/nvidia-uvm-tools"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/local/nvidia/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib64/real-libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton","containerPath":"/etc/vgpu-manager","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/libvgpu-control.so","containerPath":"/etc/vgpu-manager/driver/libvgpu-control.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/ld.so.preload","containerPath":"/etc/ld.so.preload","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"tmpfs","containerPath":"/etc/vgpu-ledger","options":["rw","nosuid","nodev","noexec","size=2m","nr_inodes=64","mode=0777"],"type":"tmpfs"}]},"devices":[{"name":"0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_1064af1a3a6f388a=0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/d55fb0236be1c3d328a35ec7e1a7f3c2","MANAGER_VGPU_CLAIM_UID=0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia0","hostPath":"$NODE/dev/nvidia0"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}},{"name":"8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-hotplug-hotplug-8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c77","containerEdits":{"env":["VGPU_GRANT_e60f141ab4b9ab7b=8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/hotplug/fb93fef672a0e953b65d27a4ad76bed7","MANAGER_VGPU_CLAIM_UID=8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia0","hostPath":"$NODE/dev/nvidia0"},{"path":"/dev/nvidia1","hostPath":"$NODE/dev/nvidia1"},{"path":"/dev/nvidia2","hostPath":"$NODE/dev/nvidia2"},{"path":"/dev/nvidia4","hostPath":"$NODE/dev/nvidia4"},{"path":"/dev/nvidia5","hostPath":"$NODE/dev/nvidia5"},{"path":"/dev/nvidia6","hostPath":"$NODE/dev/nvidia6"},{"path":"/dev/nvidia7","hostPath":"$NODE/dev/nvidia7"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/8f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}}]}'
