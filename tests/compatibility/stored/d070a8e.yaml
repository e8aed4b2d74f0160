# Written by the code of d070a8e. Scenarios: share mixed two-claims eager cgroup-mode xid handover. Do not edit.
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
      "schema": 1,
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
      "min_reader": 1,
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
              "nonce": "60b3cc9f80eda1015bd075c1047cb17b"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 1,
      "sha256": "ebe02b8e8bc1fb07ec9af264e996f413e1e5eaf17690b2808943da04ccd20ed1"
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
      "schema": 1,
      "session": 2,
      "state": "created"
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
      "min_reader": 2,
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
              "nonce": "5bbee7931310a52bdba26152cd757c51"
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
      "schema": 2,
      "sha256": "507d6df14aabbcb6dce7eea7ae1e464208d057527021ff3f25fd5a9e471dbbe4"
    }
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
              "nonce": "47e9fca4b5029465d52717c802352cef"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 1,
      "sha256": "be7018ea4e8f3ffbaf21e4e6b8c7944acb7aaefb9d7d0fd055fbb35cf98ba151"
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
              "nonce": "639be165d84ddbb0f5fe023939da1950"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 1,
      "sha256": "332b5b27624af2cf09d0feb6a13f3190027df5bcdc24987f4de6140c22dd3e32"
    }
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5:
  mode: '40751'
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
    eJzt079KBDEQBvCsWImFLzLH5P+mFrzWRvtJNosgcpAT9qV9CCMcmMpiRavvBx9DYIaZJg/3x+dJ
    dTdK3fVy23Pd4z0fEh84qr/FORUjtpJ3qyZX5kAp+0hm1YvJ8+qK1mP/+3ai7dReazsT79jX6rlK
    Ky97792kve2d/VIzpxJDpsWESo4DkxRJ/enErsbGIHbs/7jU6TdLAeBHx8cn8tWLzVlTXLiQW/xM
    qWgh/hbGmauhmkumIUrh3wIAAAAAAAAAAAAAAMD/+gRirys8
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
              "register_uuid": "eb09c76b-d26e-4060-aca9-d24a3f2376a3",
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
              "nonce": "1f9af578e6d615714abe828514a3add1"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 3,
      "sha256": "d8e97710e4a3ee890f380eeb6e3ef07df54ce7e3633e8c0e985cd62616e47076"
    }
etc/vgpu-manager/claims/7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10:
  mode: '40751'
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
              "nonce": "837153503515b3928d881c1f868acc62"
            },
            "pool": "node-a",
            "request": "gpu",
            "share_id": "8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10"
          }
        ],
        "state": "prepared"
      },
      "schema": 3,
      "sha256": "0da6a2c255363eaeb4520af014a36a5eb8112dcc7ab63e199afca99c48c3c9e7"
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
var/run/cdi/k8s.manager.nvidia.com-claim_0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.json:
  mode: '100600'
  text: |-
    {
      "cdiVersion": "0.5.0",
      "kind": "k8s.manager.nvidia.com/claim",
      "devices": [
        {
          "name": "0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-0-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
          "containerEdits": {
            "env": [
              "VGPU_GRANT_1064af1a3a6f388a=0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/60b3cc9f80eda1015bd075c1047cb17b",
              "MANAGER_VGPU_CLAIM_UID=0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "CUDA_SM_SHARED_BUCKET=TRUE",
              "CUDA_SM_CONTROLLER=",
              "CUDA_SM_DELTA_RAMP_FLOOR_DIVISOR=",
              "CUDA_SM_USAGE_THRESHOLD=",
              "CUDA_SM_AUTO_DEBOUNCE_CYCLES=",
              "CUDA_SM_AUTO_EXTERNAL_UTIL_THRESHOLD=",
              "CUDA_SM_DELTA_INCREMENT_DIVISOR=",
              "VGPU_CONFIG_SESSION_PATH=",
              "VGPU_CONFIG_SESSION_BASE=",
              "VGPU_REMOTE_MODE=",
              "MANAGER_VISIBLE_DEVICES="
            ],
            "deviceNodes": [
              {
                "path": "/dev/nvidia0",
                "hostPath": "$NODE/dev/nvidia0"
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
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/0f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              }
            ]
          }
        }
      ],
      "containerEdits": {
        "env": [
          "NVIDIA_VISIBLE_DEVICES=void",
          "TRITON_LIBCUDA_PATH=/usr/lib64"
        ],
        "deviceNodes": [],
        "mounts": [
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
            "containerPath": "/usr/bin/nvidia-smi",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          }
        ]
      }
    }
var/run/cdi/k8s.manager.nvidia.com-claim_1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.json:
  mode: '100600'
  text: |-
    {
      "cdiVersion": "0.5.0",
      "kind": "k8s.manager.nvidia.com/claim",
      "devices": [
        {
          "name": "1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-gpu-vgpu-1-8a2d4a8e-8f0a-4f57-9d0e-6a6d1b2c7e10",
          "containerEdits": {
            "env": [
              "VGPU_GRANT_6eff3e3ff38cb994=1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/5bbee7931310a52bdba26152cd757c51",
              "MANAGER_VGPU_CLAIM_UID=1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "CUDA_SM_SHARED_BUCKET=TRUE",
              "CUDA_SM_CONTROLLER=",
              "CUDA_SM_DELTA_RAMP_FLOOR_DIVISOR=",
              "CUDA_SM_USAGE_THRESHOLD=",
              "CUDA_SM_AUTO_DEBOUNCE_CYCLES=",
              "CUDA_SM_AUTO_EXTERNAL_UTIL_THRESHOLD=",
              "CUDA_SM_DELTA_INCREMENT_DIVISOR=",
              "VGPU_CONFIG_SESSION_PATH=",
              "VGPU_CONFIG_SESSION_BASE=",
              "VGPU_REMOTE_MODE=",
              "MANAGER_VISIBLE_DEVICES=",
              "NVIDIA_VISIBLE_DEVICES=void",
              "TRITON_LIBCUDA_PATH=/usr/lib64"
            ],
            "deviceNodes": [
              {
                "path": "/dev/nvidia1",
                "hostPath": "$NODE/dev/nvidia1"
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
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib64/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib64/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib64/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib64/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib64/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/lib64/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/lib/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
                "containerPath": "/usr/bin/nvidia-smi",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              }
            ]
          }
        },
        {
          "name": "1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-whole-gpu-2",
          "containerEdits": {
            "env": [
              "NVIDIA_VISIBLE_DEVICES=void",
              "TRITON_LIBCUDA_PATH=/usr/lib64"
            ],
            "deviceNodes": [
              {
                "path": "/dev/nvidia2",
                "hostPath": "$NODE/dev/nvidia2"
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
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib64/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib64/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib64/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib64/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib64/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/lib64/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/lib/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
                "containerPath": "/usr/bin/nvidia-smi",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-cuda-mps-control",
                "containerPath": "/usr/bin/nvidia-cuda-mps-control",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-cuda-mps-server",
                "containerPath": "/usr/bin/nvidia-cuda-mps-server",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              }
            ]
          }
        },
        {
          "name": "1f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-slice-gpu-3-mig-19-2-1",
          "containerEdits": {
            "env": [
              "NVIDIA_VISIBLE_DEVICES=void",
              "TRITON_LIBCUDA_PATH=/usr/lib64"
            ],
            "deviceNodes": [
              {
                "path": "/dev/nvidia3",
                "hostPath": "$NODE/dev/nvidia3"
              },
              {
                "path": "/dev/nvidia-caps/nvidia-cap489",
                "hostPath": "$NODE/dev/nvidia-caps/nvidia-cap489"
              },
              {
                "path": "/dev/nvidia-caps/nvidia-cap490",
                "hostPath": "$NODE/dev/nvidia-caps/nvidia-cap490"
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
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib64/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib64/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib64/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/libcuda.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/libcuda.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
                "containerPath": "/usr/lib/libcuda.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib64/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib64/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/libnvidia-ml.so.550.90.07",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
                "containerPath": "/usr/lib/libnvidia-ml.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/lib64/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
                "containerPath": "/usr/lib/libnvidia-ptxjitcompiler.so.1",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
                "containerPath": "/usr/bin/nvidia-smi",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-cuda-mps-control",
                "containerPath": "/usr/bin/nvidia-cuda-mps-control",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/driver/usr/bin/nvidia-cuda-mps-server",
                "containerPath": "/usr/bin/nvidia-cuda-mps-server",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              }
            ]
          }
        }
      ]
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
              "VGPU_GRANT_65e6c19952f98712=4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/47e9fca4b5029465d52717c802352cef",
              "MANAGER_VGPU_CLAIM_UID=4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "CUDA_SM_SHARED_BUCKET=TRUE",
              "CUDA_SM_CONTROLLER=",
              "CUDA_SM_DELTA_RAMP_FLOOR_DIVISOR=",
              "CUDA_SM_USAGE_THRESHOLD=",
              "CUDA_SM_AUTO_DEBOUNCE_CYCLES=",
              "CUDA_SM_AUTO_EXTERNAL_UTIL_THRESHOLD=",
              "CUDA_SM_DELTA_INCREMENT_DIVISOR=",
              "VGPU_CONFIG_SESSION_PATH=",
              "VGPU_CONFIG_SESSION_BASE=",
              "VGPU_REMOTE_MODE=",
              "MANAGER_VISIBLE_DEVICES="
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
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              }
            ]
          }
        }
      ],
      "containerEdits": {
        "env": [
          "NVIDIA_VISIBLE_DEVICES=void",
          "TRITON_LIBCUDA_PATH=/usr/lib64"
        ],
        "deviceNodes": [],
        "mounts": [
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
            "containerPath": "/usr/bin/nvidia-smi",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          }
        ]
      }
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
              "VGPU_GRANT_6ddec4a69fee7268=5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/639be165d84ddbb0f5fe023939da1950",
              "MANAGER_VGPU_CLAIM_UID=5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "CUDA_SM_SHARED_BUCKET=TRUE",
              "CUDA_SM_CONTROLLER=",
              "CUDA_SM_DELTA_RAMP_FLOOR_DIVISOR=",
              "CUDA_SM_USAGE_THRESHOLD=",
              "CUDA_SM_AUTO_DEBOUNCE_CYCLES=",
              "CUDA_SM_AUTO_EXTERNAL_UTIL_THRESHOLD=",
              "CUDA_SM_DELTA_INCREMENT_DIVISOR=",
              "VGPU_CONFIG_SESSION_PATH=",
              "VGPU_CONFIG_SESSION_BASE=",
              "VGPU_REMOTE_MODE=",
              "MANAGER_VISIBLE_DEVICES="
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
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/5f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              }
            ]
          }
        }
      ],
      "containerEdits": {
        "env": [
          "NVIDIA_VISIBLE_DEVICES=void",
          "TRITON_LIBCUDA_PATH=/usr/lib64"
        ],
        "deviceNodes": [],
        "mounts": [
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
            "containerPath": "/usr/bin/nvidia-smi",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          }
        ]
      }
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
              "VGPU_GRANT_5cc8bce0d375e29d=6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/1f9af578e6d615714abe828514a3add1",
              "MANAGER_VGPU_CLAIM_UID=6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "CUDA_SM_SHARED_BUCKET=TRUE",
              "CUDA_SM_CONTROLLER=",
              "CUDA_SM_DELTA_RAMP_FLOOR_DIVISOR=",
              "CUDA_SM_USAGE_THRESHOLD=",
              "CUDA_SM_AUTO_DEBOUNCE_CYCLES=",
              "CUDA_SM_AUTO_EXTERNAL_UTIL_THRESHOLD=",
              "CUDA_SM_DELTA_INCREMENT_DIVISOR=",
              "VGPU_CONFIG_SESSION_PATH=",
              "VGPU_CONFIG_SESSION_BASE=",
              "VGPU_REMOTE_MODE=",
              "MANAGER_VISIBLE_DEVICES=",
              "VGPU_POD_NAME=two-workers-0",
              "VGPU_POD_NAMESPACE=research",
              "VGPU_POD_UID=0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11",
              "VGPU_CONTAINER_NAME=warm",
              "MANAGER_CLIENT_REGISTER_UUID=eb09c76b-d26e-4060-aca9-d24a3f2376a3"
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
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/config",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/6f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/cg-0d0892ba9de5/registry",
                "containerPath": "/etc/vgpu-manager/registry",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/registry/device-client",
                "containerPath": "/etc/vgpu-manager/registry/device-client",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/scratch/.vgpu_lock",
                "containerPath": "/tmp/.vgpu_lock",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "tmpfs",
                "containerPath": "/tmp/.vgpu_lock/",
                "options": [
                  "rw",
                  "nosuid",
                  "nodev",
                  "noexec",
                  "size=2m",
                  "nr_inodes=64",
                  "mode=0777",
                  "tmpcopyup"
                ],
                "type": "tmpfs"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/scratch/.vmem_node",
                "containerPath": "/tmp/.vmem_node",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "tmpfs",
                "containerPath": "/tmp/.vmem_node/",
                "options": [
                  "rw",
                  "nosuid",
                  "nodev",
                  "noexec",
                  "size=2m",
                  "nr_inodes=64",
                  "mode=0777",
                  "tmpcopyup"
                ],
                "type": "tmpfs"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/scratch/.sm_node",
                "containerPath": "/tmp/.sm_node",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "tmpfs",
                "containerPath": "/tmp/.sm_node/",
                "options": [
                  "rw",
                  "nosuid",
                  "nodev",
                  "noexec",
                  "size=2m",
                  "nr_inodes=64",
                  "mode=0777",
                  "tmpcopyup"
                ],
                "type": "tmpfs"
              }
            ]
          }
        }
      ],
      "containerEdits": {
        "env": [
          "NVIDIA_VISIBLE_DEVICES=void",
          "TRITON_LIBCUDA_PATH=/usr/lib64"
        ],
        "deviceNodes": [],
        "mounts": [
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
            "containerPath": "/usr/bin/nvidia-smi",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          }
        ]
      }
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
              "VGPU_GRANT_a4d6759a6daeabc7=7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/gpu/837153503515b3928d881c1f868acc62",
              "MANAGER_VGPU_CLAIM_UID=7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10",
              "CUDA_SM_SHARED_BUCKET=TRUE",
              "CUDA_SM_CONTROLLER=",
              "CUDA_SM_DELTA_RAMP_FLOOR_DIVISOR=",
              "CUDA_SM_USAGE_THRESHOLD=",
              "CUDA_SM_AUTO_DEBOUNCE_CYCLES=",
              "CUDA_SM_AUTO_EXTERNAL_UTIL_THRESHOLD=",
              "CUDA_SM_DELTA_INCREMENT_DIVISOR=",
              "VGPU_CONFIG_SESSION_PATH=",
              "VGPU_CONFIG_SESSION_BASE=",
              "VGPU_REMOTE_MODE=",
              "MANAGER_VISIBLE_DEVICES="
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
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/libvgpu-control.so",
                "containerPath": "/etc/vgpu-manager/driver/libvgpu-control.so",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/ld.so.preload",
                "containerPath": "/etc/ld.so.preload",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "/proc",
                "containerPath": "/etc/vgpu-manager/.host_proc",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              },
              {
                "hostPath": "$NODE/etc/vgpu-manager/claims/7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/created-without-nri",
                "containerPath": "/etc/vgpu-manager/config",
                "options": [
                  "ro",
                  "nosuid",
                  "nodev",
                  "bind",
                  "rprivate"
                ],
                "type": "bind"
              }
            ]
          }
        }
      ],
      "containerEdits": {
        "env": [
          "NVIDIA_VISIBLE_DEVICES=void",
          "TRITON_LIBCUDA_PATH=/usr/lib64"
        ],
        "deviceNodes": [],
        "mounts": [
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib64/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libcuda.so.550.90.07",
            "containerPath": "/usr/lib/libcuda.so",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.550.90.07",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ml.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib64/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/lib/x86_64-linux-gnu/libnvidia-ptxjitcompiler.so.550.90.07",
            "containerPath": "/usr/lib/libnvidia-ptxjitcompiler.so.1",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          },
          {
            "hostPath": "$NODE/driver/usr/bin/nvidia-smi",
            "containerPath": "/usr/bin/nvidia-smi",
            "options": [
              "ro",
              "nosuid",
              "nodev",
              "bind",
              "rprivate"
            ],
            "type": "bind"
          }
        ]
      }
    }
