# Written by the code of 8a044630d. Scenarios: history two-claims eager cgroup-mode xid handover ratios kinds. Do not edit.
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
    eJztzrEKwjAQBuBWnMTBF7mSxMQ2s2BXF92TNEURLKSFvrQPYcAOmQN1+j/4+Zc77i7n9l4W0a4o
    DrH2MdsYpVilWcXqYl3MaifM0ZOSPSfpmhNpq2oSPe+EbXrpOE/np3mgeQgvH0ZiGfeCH70J7pH7
    7xTM8527nOGzdLnynfZ6I+WVOVrLqe6YI9mphrTjhlgi3dkkLZaUSf7xNwAAAAAAAAAAAAAAAAAA
    /HwB/SYiBA==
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
              "nonce": "e1c85ce888580bd438c862c0fd7f97b4"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "ccde3d6793f6cbab2389d32fda642cbece9ed7488f988b3333bfa7768a777852"
    }
etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve:
  mode: '40751'
etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/binding.json:
  mode: '100640'
  text: |-
    {
      "cgroup": "/kubepods/burstable/pod0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/000000000b9c2a3e000000000000000000000000000000000000007365727665",
      "container": "serve",
      "grants": [
        "6eff3e3ff38cb994"
      ],
      "pod": {
        "name": "two-workers-0",
        "namespace": "research",
        "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
      },
      "runtime_id": "000000000b9c2a3e000000000000000000000000000000000000007365727665",
      "schema": 2,
      "session": 2,
      "state": "stopped"
    }
etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/config:
  mode: '40755'
etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/config/pids.config:
  mode: '100644'
  text: |
    4000001
etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/config/vgpu.config:
  mode: '100644'
  zlib: !!binary |
    eJzt0r0KwjAUBeBUnMTBF7klSRPbzoJdXXTPXxEcCqnYl/YhzCC0OhZUkPPB4SwJN1yy3zWnjCUr
    xjap1inLFK15XvOcl+yzuK2dNEUgrVpBylVbqq0uSbbCS1u1ygkxPX8dOhq6eAmxJz5jXgx9MNGd
    5763D/EW5l6e4f7s7Iszf6E5HEkHbQprBZWeO1JeV1Q7YYiPXv7CYtIyxbNxT+8NAAAAAAAAAAAA
    AAAAAPDvHnApIj0=
etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/registry:
  mode: '40711'
? etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/registry/device-client
: mode: '100644'
  text: ''
? etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_serve/registry/socket.sock
: mode: '140666'
etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
      "payload": {
        "boot_id": "11111111-1111-4111-8111-111111111111",
        "claim": {
          "name": "mixed",
          "namespace": "research",
          "uid": "1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
        },
        "compute_policy": "balance",
        "mode": "lazy",
        "results": [
          {
            "cdi_device": "1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-1-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
            "consumed": {
              "cores": 50,
              "memory_bytes": 8589934592
            },
            "device": "vgpu-1",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001",
            "grant": {
              "key": "6eff3e3ff38cb994",
              "nonce": "cd6ddbe117288910167223db82d593df"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          },
          {
            "admin_access": false,
            "cdi_device": "1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-whole-gpu-2",
            "device": "gpu-2",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002",
            "kind": "gpu",
            "pool": "node-a",
            "request": "whole",
            "share_id": ""
          },
          {
            "cdi_device": "1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-slice-gpu-3-mig-19-2-1",
            "device": "gpu-3-mig-19-2-1",
            "gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000003",
            "kind": "mig",
            "mig_uuid": "MIG-5e5a3bb1-7d0c-4d58-9c1a-001900020003",
            "pool": "node-a",
            "request": "slice",
            "share_id": ""
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "143d68f9a96a8f7dfa1e9d90262efd376423bf888aab536dc84e9b94b613d3f8"
    }
etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/pods.json:
  mode: '100600'
  text: '{"schema": 1, "pods": [{"uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11", "namespace":
    "research", "name": "two-workers-0"}]}'
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both:
  mode: '40751'
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/binding.json:
  mode: '100640'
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
      "schema": 2,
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
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/registry:
  mode: '40711'
? etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/registry/device-client
: mode: '100644'
  text: ''
? etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/registry/socket.sock
: mode: '140666'
etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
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
              "nonce": "17757d2533897176c47a94f4d71be6cd"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "7affb33f4f4755aabb0d801904339c9c3c245fd3791e3862f862f78226bf8c41"
    }
etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both:
  mode: '40751'
etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_both/binding.json:
  mode: '100640'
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
      "min_reader": 7,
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
              "nonce": "6aa4e6cb0d60c1b83bcdcb8ef35a4cf5"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "ba8d4dc213501b6c5531795945a723266c8ccbc209652fd13340d85bb89c7478"
    }
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5:
  mode: '40751'
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/.spare-binding:
  mode: '100640'
  zlib: !!binary |
    eJztwQENAAAAwqD3T20PBxQAAADwbhAAAAE=
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/.spare-pids:
  mode: '100644'
  zlib: !!binary |
    eJztwQENAAAAwqD3T20PBxQAAADwbhAAAAE=
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/binding.json:
  mode: '100640'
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
      "schema": 2,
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
    eJzt079qAzEMBnBf6RQ69EUUJJ+dO8+FZs2S7vKfI1BKwCncS/cheoFAPXW40E7fDz60SEiLXl/2
    b51ZbIx5XsrTkscl3vM28JYH87c4hmS1L+TdJOTSuKMQ/UB2kmzjOLkk0vZ/zmeaz/W91Avxin21
    XIrWdFp776z1Y+3slSaX/dgzqagnFx1TFMkUsmY/ZBscj23/16129ywFgF/tD0fyxWsfo9CQOdH1
    TykkUeIfu3bmoan2lq6JMfhbAAAAAAAAAAAAAAAA+F/f8sYrBg==
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/registry:
  mode: '40711'
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/registry/device-client:
  mode: '100644'
  text: ''
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/registry/socket.sock:
  mode: '140666'
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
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
              "register_uuid": "ac4d5830-a1a5-4b40-b11d-9dad57d29408",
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
              "nonce": "0005b6275f4d35c3e46bb2950b8167bf"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "89eebae799bd715e0a5cc41b81fc3dda551688d85f41b1580103e873291d206a"
    }
etc/vgpu-manager/claims/7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/claim.json:
  mode: '100600'
  text: |-
    {
      "min_reader": 7,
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
              "nonce": "b575f19a16d091a6090d63035c509b7e"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 8,
      "sha256": "f3086928e118b87032c87306670da86bb5a962fec5a57824e29ed8142b1c18bf"
    }
etc/vgpu-manager/device-kinds.json:
  mode: '100644'
  text: '{"kinds": ["vgpu"], "schema": 1}'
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
          "critical_xid": 79,
          "excused_action": 0,
          "has_ecc_error": false,
          "is_lost": false,
          "is_unmonitored": false,
          "needs_reset": true,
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
etc/vgpu-manager/ratios.json:
  mode: '100644'
  text: '{"cores_percent": 300, "memory_percent": 200, "pinned": {"GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000":
    100}, "schema": 1}'
handover/containers:
  mode: '40755'
handover/containers/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa:
  mode: '100600'
  zlib: !!binary |
    eJylkLFOwzAQhkkhRURMFgPKGDohWbYTx44rIQFLJQaEEDCwlLN9RhEiVGka3gIeiofhNaBlYYzU
    f7jh06//7v4Ekwm3GiUIR/OgCio9R2psCZT/E9nvWqgbytNB9mzcIbxSmI6bvvY1kM/d5By2FBm0
    Oo03l17iw+zmfj67vbi+m3ORF7JUujJgncdwVgTuRFBIq8CBylBqatZpCpQXNncaBWfPixXjXIg8
    Lwopy1IpravKGABrnfMeMYSrkyRmHjoge7ZufHrAlm2/AVncrkk2at8fPyJylBwyjz3764OTyB1/
    RelounPaspeVxcWbX7LfMeRFtm2TT9+TH43ulQo=
handover/containers/bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb.stopped:
  mode: '100600'
  text: ''
handover/containers/cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc.removed:
  mode: '100600'
  text: ''
handover/containers/dddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddd.told:
  mode: '100600'
  text: ''
handover/mps-plans:
  mode: '100644'
  text: |
    {
     "nvidia.com/gpu": {
      "gpus": [
       "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000"
      ],
      "memory_mib": [
       20389
      ],
      "thread_percent": 25
     }
    }
handover/session:
  mode: '100644'
  text: '{"is_synchronized": true, "session_id": 7, "runtime_name": "containerd",
    "runtime_version": "v2.1.9", "synchronized_since": 12}'
run/vgpu-manager/monitor/history.json:
  mode: '100600'
  text: '{"schema": 1, "parts": [{"namespace": "research", "pod": "two-workers-0",
    "pod_uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11", "container": "train", "part":
    {"gpu_uuid": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000", "device": "vgpu-0", "claim":
    "share", "memory_limit_bytes": 8589934592, "memory_used_bytes": 1073741824, "virtual_memory_used_bytes":
    null, "compute_limit_percent": 50, "compute_used_percent": 0, "processes": 1,
    "at_limit_s": 0, "extensions": [], "resource": "", "replicas": 0, "is_memory_only":
    false, "driver_memory_limit_bytes": null, "driver_memory_expected_limit_bytes":
    null, "driver_memory_used_bytes": null, "driver_memory_limit_state": "", "observed_s":
    0, "memory_peak_bytes": null, "compute_peak_percent": null, "idle_s": null, "at_memory_limit_s":
    0, "at_compute_limit_s": 0, "age_s": null, "is_compute_limit_soft": false, "has_admin_access":
    false, "gpu_memory_bytes": null, "memory_max_bytes": null, "memory_current_limit_bytes":
    null}, "history": {"memory_limit_bytes": 8589934592, "compute_limit_percent":
    50, "observed_ms": 3213, "unmeasured_ms": 0, "memory_peak_bytes": 8589934592,
    "compute_peak_percent": null, "last_minute": [{"ms": 2127, "percent": 50}, {"ms":
    1086, "percent": 0}], "idle_ms": 1086, "has_processes": true, "is_compute_hidden":
    false, "at_limit_ms": 2127, "at_memory_limit_ms": 2127, "at_compute_limit_ms":
    2127, "contended_idle_ms": 0, "smoothed_ms": 0, "pauses": 0, "paused_ms": 0},
    "exited_ms": null}, {"namespace": "research", "pod": "two-workers-0", "pod_uid":
    "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11", "container": "serve", "part": {"gpu_uuid":
    "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001", "device": "vgpu-1", "claim": "mixed",
    "memory_limit_bytes": 8589934592, "memory_used_bytes": null, "virtual_memory_used_bytes":
    null, "compute_limit_percent": 50, "compute_used_percent": null, "processes":
    null, "at_limit_s": 0, "extensions": [], "resource": "", "replicas": 0, "is_memory_only":
    false, "driver_memory_limit_bytes": null, "driver_memory_expected_limit_bytes":
    null, "driver_memory_used_bytes": null, "driver_memory_limit_state": "", "observed_s":
    0, "memory_peak_bytes": null, "compute_peak_percent": null, "idle_s": null, "at_memory_limit_s":
    0, "at_compute_limit_s": 0, "age_s": null, "is_compute_limit_soft": true, "has_admin_access":
    false, "gpu_memory_bytes": null, "memory_max_bytes": null, "memory_current_limit_bytes":
    null}, "history": {"memory_limit_bytes": 8589934592, "compute_limit_percent":
    50, "observed_ms": 3199, "unmeasured_ms": 0, "memory_peak_bytes": 2147483648,
    "compute_peak_percent": null, "last_minute": [{"ms": 3199, "percent": 70}], "idle_ms":
    0, "has_processes": true, "is_compute_hidden": false, "at_limit_ms": 0, "at_memory_limit_ms":
    0, "at_compute_limit_ms": 0, "contended_idle_ms": 0, "smoothed_ms": 0, "pauses":
    0, "paused_ms": 0}, "exited_ms": 0}]}'
var/run/cdi/k8s.manager.nvidia.com-claim_shared.gpu.json:
  mode: '100600'
  text: '{"cdiVersion":"0.5.0","kind":"k8s.manager.nvidia.com/claim","containerEdits":{"env":["NVIDIA_VISIBLE_DEVICES=void","TRITON_LIBCUDA_PATH=/usr/lib64"],"deviceNodes":[{"path":"/dev/nvidiactl","hostPath":"$NODE/dev/nvidiactl"},{"path":"/dev/nvidia-uvm","hostPath":"$NODE/dev/nvidia-uvm"},{"path":"/dev/nvidia-uvm-tools","hostPath":"$NODE/dev/nvidia-uvm-tools"}],"mounts":[{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib64/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-cuda-mps-control","containerPath":"/usr/bin/nvidia-cuda-mps-control","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-cuda-mps-server","containerPath":"/usr/bin/nvidia-cuda-mps-server","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/local/nvidia/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-cuda-mps-control","containerPath":"/usr/local/nvidia/bin/nvidia-cuda-mps-control","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-cuda-mps-server","containerPath":"/usr/local/nvidia/bin/nvidia-cuda-mps-server","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]},"devices":[{"name":"1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-whole-gpu-2","containerEdits":{"env":[],"deviceNodes":[{"path":"/dev/nvidia2","hostPath":"$NODE/dev/nvidia2"}],"mounts":[]}},{"name":"1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-slice-gpu-3-mig-19-2-1","containerEdits":{"env":[],"deviceNodes":[{"path":"/dev/nvidia3","hostPath":"$NODE/dev/nvidia3"},{"path":"/dev/nvidia-caps/nvidia-cap489","hostPath":"$NODE/dev/nvidia-caps/nvidia-cap489"},{"path":"/dev/nvidia-caps/nvidia-cap490","hostPath":"$NODE/dev/nvidia-caps/nvidia-cap490"}],"mounts":[]}}]}'
var/run/cdi/k8s.manager.nvidia.com-claim_shared.vgpu.json:
  mode: '100600'
  text: '{"cdiVersion":"0.5.0","kind":"k8s.manager.nvidia.com/claim","containerEdits":{"env":["NVIDIA_VISIBLE_DEVICES=void","TRITON_LIBCUDA_PATH=/usr/lib64"],"deviceNodes":[{"path":"/dev/nvidiactl","hostPath":"$NODE/dev/nvidiactl"},{"path":"/dev/nvidia-uvm","hostPath":"$NODE/dev/nvidia-uvm"},{"path":"/dev/nvidia-uvm-tools","hostPath":"$NODE/dev/nvidia-uvm-tools"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib64/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/x86_64-linux-gnu/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/lib/libcuda.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/lib/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/lib/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/front/mounted.so","containerPath":"/usr/local/nvidia/lib64/libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.550.90.07","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ml.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07","containerPath":"/usr/local/nvidia/lib64/libnvidia-ptxjitcompiler.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/bin/nvidia-smi","containerPath":"/usr/local/nvidia/bin/nvidia-smi","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07","containerPath":"/usr/lib64/real-libcuda.so.1","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton","containerPath":"/etc/vgpu-manager","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/libvgpu-control.so","containerPath":"/etc/vgpu-manager/driver/libvgpu-control.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/ld.so.preload","containerPath":"/etc/ld.so.preload","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"tmpfs","containerPath":"/etc/vgpu-ledger","options":["rw","nosuid","nodev","noexec","size=2m","nr_inodes=64","mode=0777"],"type":"tmpfs"}]},"devices":[{"name":"0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_1064af1a3a6f388a=0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/e1c85ce888580bd438c862c0fd7f97b4","MANAGER_VGPU_CLAIM_UID=0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia0","hostPath":"$NODE/dev/nvidia0"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}},{"name":"1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-1-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_6eff3e3ff38cb994=1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/cd6ddbe117288910167223db82d593df","MANAGER_VGPU_CLAIM_UID=1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia1","hostPath":"$NODE/dev/nvidia1"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}},{"name":"4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-4-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_65e6c19952f98712=4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/17757d2533897176c47a94f4d71be6cd","MANAGER_VGPU_CLAIM_UID=4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia4","hostPath":"$NODE/dev/nvidia4"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}},{"name":"5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-5-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_6ddec4a69fee7268=5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/6aa4e6cb0d60c1b83bcdcb8ef35a4cf5","MANAGER_VGPU_CLAIM_UID=5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia5","hostPath":"$NODE/dev/nvidia5"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}},{"name":"6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-6-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_5cc8bce0d375e29d=6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/0005b6275f4d35c3e46bb2950b8167bf","MANAGER_VGPU_CLAIM_UID=6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia6","hostPath":"$NODE/dev/nvidia6"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/libvgpu-control.so","containerPath":"/etc/vgpu-manager/driver/libvgpu-control.so","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/skeleton/builtin/ld.so.preload","containerPath":"/etc/ld.so.preload","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"tmpfs","containerPath":"/etc/vgpu-ledger","options":["rw","nosuid","nodev","noexec","size=2m","nr_inodes=64","mode=0777"],"type":"tmpfs"},{"hostPath":"$NODE/etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/config","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/registry","containerPath":"/etc/vgpu-manager/registry","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"$NODE/etc/vgpu-manager/scratch/builtin/.vgpu_lock","containerPath":"/tmp/.vgpu_lock","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"},{"hostPath":"tmpfs","containerPath":"/tmp/.vgpu_lock/","options":["rw","nosuid","nodev","noexec","size=2m","nr_inodes=64","mode=0777","tmpcopyup"],"type":"tmpfs"}]}},{"name":"7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-7-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10","containerEdits":{"env":["VGPU_GRANT_a4d6759a6daeabc7=7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/b575f19a16d091a6090d63035c509b7e","MANAGER_VGPU_CLAIM_UID=7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"],"deviceNodes":[{"path":"/dev/nvidia7","hostPath":"$NODE/dev/nvidia7"}],"mounts":[{"hostPath":"$NODE/etc/vgpu-manager/claims/7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri","containerPath":"/etc/vgpu-manager/config","options":["ro","nosuid","nodev","bind","rprivate"],"type":"bind"}]}}]}'
