#!/bin/bash
# Puts CRI-O into a cache folder: the release that go.mod pins, our stand-in for its helper pinns, and Debian's conmon and skopeo.
#
# Nothing is started or configured. The packages are unpacked, because skopeo would install iptables and CNI plugins on the host.
# To pin another release, run `go get github.com/cri-o/cri-o@VERSION && go mod tidy` in this folder.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../support/packages.sh"

require_debian
version=$(sed -n 's|^\(require\)\{0,1\}[[:space:]]*github.com/cri-o/cri-o v\([0-9.]*\).*|\2|p' "$here/go.mod")
cache=$(cache_folder vgpu-crio)
bin=$cache/usr/bin
exec 9>"$cache/.lock"
flock 9

install_packages runc busybox-static gcc jq libc6-dev libdevmapper1.02.1 libglib2.0-0 libgpgme11
[ -x "$bin/conmon" ] && [ -x "$bin/skopeo" ] || unpack_packages "$VERSION_CODENAME" "$cache" conmon skopeo

if ! cmp -s "$here/pinns.c" "$cache/pinns.c"; then
  gcc -O2 -Wall -Wextra -Werror -o "$bin/pinns" "$here/pinns.c"
  cp "$here/pinns.c" "$cache/pinns.c"
fi

if [ "$("$bin/crio" --version 2>/dev/null | sed -n 1p)" != "crio version $version" ]; then
  command -v go >/dev/null || fail "go is not on PATH; it builds CRI-O. Install Go 1.27 or newer"
  echo "building CRI-O $version, which takes about 3 minutes on two cores"
  log=$cache/build-$version.log
  # The compiler flags are those of tests/cluster/build.sh, so both builds share Go's cache. Without cgo, CRI-O has no seccomp.
  CGO_ENABLED=0 GOGC=400 GOMEMLIMIT=3GiB GOFLAGS="-buildvcs=false -mod=readonly" \
    go build -C "$here" -trimpath -gcflags all=-dwarf=false -ldflags "-s -w" -o "$bin/" \
    -tags containers_image_openpgp,containers_image_ostree_stub,exclude_graphdriver_btrfs,selinux tool >"$log" 2>&1 ||
    fail "go build of CRI-O failed: $(grep -v '^go: downloading' "$log" | tail -n 1) (see $log)"
fi
echo "CRI-O $version in $cache"
