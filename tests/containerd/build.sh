#!/bin/bash
# Builds the containerd release that go.mod pins into a cache folder, next to the packaged ones of install.sh.
#
# To pin another release, run `go get github.com/containerd/containerd/v2@latest && go mod tidy` in this folder.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../support/packages.sh"

module=github.com/containerd/containerd/v2
version=$(sed -n "s|^\(require\)\{0,1\}[[:space:]]*$module v\([0-9.]*\).*|\2|p" "$here/go.mod")
cache=$(cache_folder vgpu-containerd)
exec 9>"$cache/.build.lock"
flock 9

if ! "$cache/newest/usr/bin/containerd" --version 2>/dev/null | grep -qF " v$version "; then
  command -v go >/dev/null || fail "go is not on PATH; it builds containerd. Install Go 1.27 or newer"
  echo "building containerd $version, which takes about 3 minutes on two cores"
  work=$cache/.newest.new log=$cache/build-$version.log
  rm -rf "$work"
  # The compiler flags are those of tests/cluster/build.sh, so both builds share Go's cache. The tags omit unused plugins.
  CGO_ENABLED=0 GOGC=400 GOMEMLIMIT=3GiB GOFLAGS="-buildvcs=false -mod=readonly" \
    go build -C "$here" -trimpath -gcflags all=-dwarf=false -tags no_devmapper,no_tracing,no_zfs,urfave_cli_no_docs \
    -ldflags "-s -w -X $module/version.Version=v$version" -o "$work/usr/bin/" tool >"$log" 2>&1 ||
    fail "go build of containerd failed: $(grep -v '^go: downloading' "$log" | tail -n 1) (see $log)"
  rm -rf "$cache/newest"
  mv "$work" "$cache/newest"
fi
echo "containerd $version in $cache/newest"
