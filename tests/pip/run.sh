#!/usr/bin/env bash
# Installs the work tree with pip in each documented way, and runs vgpu-demo without root and without the sources.
# Usage: run.sh [PYTHON]. Root runs it as nobody, who must be able to run that Python.
set -euo pipefail

fail() {
  echo "test-pip: $*" >&2
  exit 1
}

step() { printf '\n-- %s (at %d s)\n' "$1" "$SECONDS"; }

pip() { tools/bin/pip --python "$1" "${@:2}" --quiet --disable-pip-version-check; } # ENVIRONMENT ARGUMENT...

fresh_install() { # ENVIRONMENT ARGUMENT...
  "$python" -m venv --without-pip "$1"
  pip "$1" install --no-compile "${@:2}"
}

all_commands_start() { # ENVIRONMENT
  for command in kubectl-vgpu vgpuctl vgpu-{demo,device-plugin,dra-plugin,monitor,nri-plugin,registry,webhook}; do
    "$1/bin/$command" --help >/dev/null || fail "$command does not start"
  done
  [ "$("$1/bin/kubectl_complete-vgpu" doct | grep -c '^doctor')" = 1 ] || fail "kubectl_complete-vgpu does not complete"
}

has_the_library() { # ENVIRONMENT
  for file in {amd64,arm64}/{libvgpu-control.so,front/cuda.so,front/nvml.so}; do
    [ -s "$1"/lib/*/site-packages/vgpu_dra/library/builtin/"$file" ] || fail "the installation lacks the library's $file"
  done
}

# With the same code, commands and metadata it behaves the same, so the dependencies and the demo are needed only once.
same_as_from_wheel() { # ENVIRONMENT
  for ours in from-wheel/lib/*/site-packages/vgpu_*; do
    diff --recursive --exclude={RECORD,direct_url.json} "$ours" "$1/${ours#*/}"
  done
  diff <(cd from-wheel/bin && ls -- *vgpu*) <(cd "$1/bin" && ls -- *vgpu*)
}

check() {
  "$python" -m venv tools
  # The locked versions, so that a release by somebody else cannot fail this test.
  sed -n 's/^\([a-z0-9._-]*==[^ ]*\).*/\1/p' checkout/requirements.lock >constraints.txt
  pip tools download --constraint constraints.txt --dest backend hatchling
  pip tools download --requirement checkout/library/requirements.lock --dest backend
  local offline=(--no-index --find-links "$PWD/backend")
  pip tools install --no-compile "${offline[@]}" hatchling ziglang

  step "a wheel, built from the sdist"
  (cd checkout && ../tools/bin/hatchling build --target sdist --directory ../dist)
  pip tools wheel "${offline[@]}" --no-deps --no-build-isolation --wheel-dir dist dist/*.tar.gz
  fresh_install from-wheel --constraint constraints.txt dist/*.whl
  has_the_library from-wheel

  step "pip install ."
  fresh_install from-directory "${offline[@]}" --no-deps ./checkout
  same_as_from_wheel from-directory

  step "pip install git+file://"
  git -C checkout init --quiet
  git -C checkout add --all
  git -C checkout -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit --quiet --message test
  fresh_install from-git "${offline[@]}" --no-deps "git+file://$PWD/checkout"
  same_as_from_wheel from-git

  step "the commands and the demo"
  mv checkout moved
  all_commands_start from-wheel
  from-wheel/bin/vgpu-demo | tee demo.log
  grep -q '^demo ok: [0-9]* containers, runtime stand-in ' demo.log || fail "the demo did not finish on the stand-in runtime"

  step "sub-projects find each other without an index"
  pip from-wheel uninstall --yes vgpu-node-stack
  pip from-wheel install --no-compile "${offline[@]}" hatchling ziglang
  pip from-wheel install --no-compile --no-index --no-build-isolation moved/services/{dra-plugin,monitor} moved/tools/kubectl-vgpu
  has_the_library from-wheel
  from-wheel/bin/vgpu-monitor --help >/dev/null
  from-wheel/bin/kubectl-vgpu --help >/dev/null
  step "pip ok"
}

python=${1:-python3}
if [ "${2:-}" = --in-scratch-directory ]; then
  check
  exit
fi

unset PYTHONPATH DEMO_RUNTIME
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir "$scratch/checkout"
cd "$(dirname "$0")/../.."
git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$scratch/checkout"
cd "$scratch"
as_user=()
if [ "$(id -u)" = 0 ]; then
  chown -R nobody .
  as_user=(setpriv --reuid=nobody --regid="$(id -g nobody)" --clear-groups env HOME="$scratch" PATH=/usr/bin:/bin)
fi
"${as_user[@]}" bash checkout/tests/pip/run.sh "$python" --in-scratch-directory
