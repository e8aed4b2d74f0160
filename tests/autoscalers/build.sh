#!/bin/bash
# Builds Karpenter with its KWOK provider from its Go module into a cache folder, with the module's CRDs.
#
# go.mod pins the release. It holds the libraries at the versions of ../cluster/go.mod, so that Go reuses that build's packages.
# To change the release: go get -C tests/autoscalers sigs.k8s.io/karpenter@VERSION && go mod tidy -C tests/autoscalers
# Nothing is started. vgpu_testkit/autoscaling/karpenter.py knows the same folder.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/support/go_build.sh
. "$here/../support/go_build.sh"

command -v go >/dev/null || fail "go is not on PATH; it builds Karpenter. Install Go 1.27 or newer (Debian 12's own is too old)"
module=sigs.k8s.io/karpenter
version=$(required go.mod "$module")
wanted="Karpenter $version, $(go env GOVERSION)"

base=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}}
cache=${base:-/var/cache}/vgpu-karpenter
mkdir -p "$cache" 2>/dev/null || fail "cannot create the folder $cache"
exec 9>"$cache/.lock"
flock 9

if [ "$(cat "$cache/$version/BUILT" 2>/dev/null)" != "$wanted" ]; then
  echo "building Karpenter $version, which takes a few minutes"
  work=$cache/.$version.new log=$cache/build-$version.log
  rm -rf "$work"
  mkdir -p "$work/crds"
  build go.mod "$work" ""
  mv "$work/kwok" "$work/karpenter"
  source=$(go list -C "$here" -m -f '{{.Dir}}' "$module")
  cp --no-preserve=mode "$source"/{pkg,kwok}/apis/crds/*.yaml "$work/crds"
  echo "$wanted" >"$work/BUILT"
  rm -rf "${cache:?}/$version"
  mv "$work" "$cache/$version"
fi
echo "$wanted in $cache/$version"
