#!/bin/bash
# The tests that depend most on the machine's cgroups and mounts, with their set-up. `make test-runner` runs this in the container.
set -euo pipefail
cd "$(dirname "$0")/../.."

.ci/install-toolchain
.ci/run --set-up containerd
.venv/bin/python -m pytest -m "containerd and not crio" -k "not newest and not 1.7" \
  tests/containerd/test_device_rules.py \
  tests/containerd/test_main_job.py::test_pid_list_is_exactly_the_containers_processes \
  tests/containerd/test_ways.py::test_container_has_its_limits_and_is_known_by_its_processes
.venv/bin/python -m pytest -m containerd -k 1.7 tests/containerd/test_reach.py
.venv/bin/python -m pytest -m cluster tests/cluster/test_vgpu.py::test_pod_of_a_template_reads_its_requested_limits_and_registers
