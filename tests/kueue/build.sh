#!/bin/bash
# Builds Kueue from its Go module into a cache folder, with the module's manifests beside it.
#
# go.mod pins the release. To change it: go get -C tests/kueue sigs.k8s.io/kueue@VERSION && go mod tidy -C tests/kueue
# Nothing is started. vgpu_testkit/cluster/kueue.py knows the same folder.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)

fail() {
  echo "build.sh: $*" >&2
  exit 1
}

command -v go >/dev/null || fail "go is not on PATH; it builds Kueue. Install Go 1.21 or newer (Debian 12's own is too old)"
version=$(awk '$1 == "sigs.k8s.io/kueue" { print $2; exit }' "$here/go.mod")
wanted="Kueue $version, $(go env GOVERSION)"

base=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}}
cache=${base:-/var/cache}/vgpu-kueue
mkdir -p "$cache" 2>/dev/null || fail "cannot create the folder $cache"
exec 9>"$cache/.lock"
flock 9

if [ "$(cat "$cache/$version/BUILT" 2>/dev/null)" != "$wanted" ]; then
  echo "building Kueue $version, which takes several minutes"
  work=$cache/.$version.new log=$cache/build-$version.log
  rm -rf "$work"
  mkdir -p "$work"
  # With the flags of tests/cluster/build.sh, Go reuses the packages that both builds have in common.
  export CGO_ENABLED=0 GOGC=400 GOMEMLIMIT=3GiB GOFLAGS="-buildvcs=false -mod=readonly"
  go build -C "$here" -trimpath -gcflags all=-dwarf=false -ldflags "-s -w -X sigs.k8s.io/kueue/pkg/version.GitVersion=$version" \
    -o "$work/" tool >"$log" 2>&1 || fail "go build failed: $(grep -v '^go: downloading' "$log" | tail -n 1) (see $log)"
  cp -r --no-preserve=mode "$(go list -C "$here" -m -f '{{.Dir}}' sigs.k8s.io/kueue)/config" "$work/config"
  echo "$wanted" >"$work/BUILT"
  rm -rf "${cache:?}/$version"
  mv "$work" "$cache/$version"
fi
echo "$wanted in $cache/$version"
