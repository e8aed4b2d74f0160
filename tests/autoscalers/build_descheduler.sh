#!/bin/bash
# Builds the descheduler from its Go module into a cache folder, with the values of its Helm chart.
#
# descheduler.mod pins the release. It holds the libraries at the versions of ../cluster/go.mod, so that Go reuses that build's
# packages. To change the release, run `go get sigs.k8s.io/descheduler@VERSION` and `go mod tidy` here, with -modfile=descheduler.mod.
# Nothing is started. test_descheduler.py knows the same folder.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/support/go_build.sh
. "$here/../support/go_build.sh"

command -v go >/dev/null || fail "go is not on PATH; it builds the descheduler. Install Go 1.27 or newer (Debian 12's own is too old)"
module=sigs.k8s.io/descheduler
version=$(required descheduler.mod "$module")
wanted="descheduler $version, $(go env GOVERSION)"

base=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}}
cache=${base:-/var/cache}/vgpu-descheduler
mkdir -p "$cache" 2>/dev/null || fail "cannot create the folder $cache"
exec 9>"$cache/.lock"
flock 9

if [ "$(cat "$cache/$version/BUILT" 2>/dev/null)" != "$wanted" ]; then
  echo "building the descheduler $version, which takes a few minutes"
  work=$cache/.$version.new log=$cache/build-$version.log
  rm -rf "$work"
  mkdir -p "$work"
  build descheduler.mod "$work" "-X $module/pkg/version.version=$version"
  cp --no-preserve=mode "$(go list -C "$here" -modfile=descheduler.mod -m -f '{{.Dir}}' "$module")/charts/descheduler/values.yaml" "$work"
  echo "$wanted" >"$work/BUILT"
  rm -rf "${cache:?}/$version"
  mv "$work" "$cache/$version"
fi
echo "$wanted in $cache/$version"
