#!/usr/bin/env bash
# Runs the demo and the tests as on a restricted machine: without root and user namespaces, on conda-forge's Python, and in a long
# path with spaces and non-ASCII letters. Needs micromamba. Root runs it as nobody.
# Usage: run.sh [--all]. Without --all it runs only the unit tests that depend most on the machine or the Python version.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/support/packages.sh

SAMPLE=(
  tests/unit/controller/test_preemption_service.py
  tests/unit/daemon/{test_child_process,kernel/test_syscalls}.py
  tests/unit/demo/test_{app,report,requirements}.py
  tests/unit/dra/library/test_library_probe.py
  tests/unit/gpus/test_mps_processes.py
  tests/unit/kubectl/selftest/test_probe.py::test_sigterm_just_before_a_wait_is_not_lost
  tests/unit/kubectl/selftest/test_trials.py::test_process_that_hangs_or_crashes_names_its_last_call
  tests/unit/kubectl/{test_api,why/test_without_cel}.py
  tests/unit/runtime/test_mount_tree.py
  tests/unit/webhook/test_selectors.py
)

case "$*" in
  "" | --all) ;;
  *) fail "unknown arguments: $*. Usage: run.sh [--all]" ;;
esac
command -v micromamba >/dev/null || fail "micromamba is required in PATH, to install Python from conda-forge"

scratch=$(mktemp -d /tmp/vgpu-restricted-XXXXXX)
trap 'rm -rf "$scratch"' EXIT
home="$scratch/Zoë's $(printf 'long path %.0s' {1..12})项目"
mkdir -p "$home"/{checkout,tmp}
micromamba create --quiet --yes --always-copy --no-pyc --prefix "$scratch/python" --override-channels --channel conda-forge \
  "python=${PYTHON_VERSION:-3.15}"

# The compiled programs are copied to save time. make rebuilds those that are stale.
{ git ls-files -z --cached --others --exclude-standard && printf '%s\0' .git build/native; } |
  tar -c --null --ignore-failed-read -T - | tar -x -C "$home/checkout"
cd "$home/checkout"
as_user=()
if [ "$(id -u)" = 0 ]; then
  chown -R nobody "$scratch"
  as_user=(setpriv --reuid=nobody --regid="$(id -g nobody)" --clear-groups)
fi

restricted() { # docker|ubuntu COMMAND...
  "${as_user[@]}" env -u DEMO_RUNTIME -u MAKEFLAGS -u MAKELEVEL HOME="$home" TMPDIR="$home/tmp" PATH="$(dirname "$(command -v gcc)"):/usr/bin:/bin" \
    PYTHON="$scratch/python/bin/python" "$scratch/python/bin/python" tests/support/vgpu_testkit/host/denied_calls.py "$@"
}

demo() { # docker|ubuntu
  restricted "$1" make demo | tee "$scratch/demo.log"
  [ "$(wc -l <"$scratch/demo.log")" -le 55 ] || fail "the demo prints more than 55 lines"
  ! sed -n '/^```text$/,/^```$/{/^```/!p}' README.md | grep -vFxf "$scratch/demo.log" || fail "the demo does not print these lines of README"
  grep -q '"isolation": "paths mapped"' demo.json || fail "the demo had user namespaces"
}

if [ "$*" = --all ]; then
  demo docker
  demo ubuntu
  restricted docker make test
else
  restricted docker make venv
  demo docker
  restricted docker make --silent plugin
  restricted docker .venv/bin/python build/kubectl-vgpu --version
  restricted docker .venv/bin/python -m pytest -n 2 -m "not privileged" "${SAMPLE[@]}"
fi
