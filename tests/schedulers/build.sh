#!/bin/bash
# Builds allocate.go into build/schedulers, once for each release of kube-scheduler's DRA allocator in releases.sum.
#
# A whole scheduler takes minutes to build. So each allocator is compiled against the libraries that `make cluster` has left in
# Go's cache, which takes seconds. The packages cel and resourceclaim come from that release too.
# K8S=1.38 adds the allocator that 1.38.mod pins. It takes minutes at first, because it needs its own libraries.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
output=$here/../../build/schedulers
export CGO_ENABLED=0 GOFLAGS="-buildvcs=false -mod=mod"

wanted="${K8S:-} $(cat "$here"/{*.go,*.mod,build.sh,releases.sum} "$here"/../cluster/go.mod | sha256sum)"
[ "$(cat "$output/BUILT" 2>/dev/null)" != "$wanted" ] || exit 0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf "$output"
mkdir -p "$output"
cp "$here"/*.go "$here/../cluster/go.mod" "$work"
cat "$here/../cluster/go.sum" "$here/releases.sum" >"$work/go.sum"
cd "$work"

source_of() { # MODULE[@VERSION]: downloads it, verifies it against go.sum, and prints its folder
  go mod download "$1"
  go list -m -f '{{.Dir}}' "$1"
}

build() { # VERSION API_FILE
  go build -trimpath -gcflags all=-dwarf=false -ldflags "-s -w" -o "$output/1.${1#v0.}" allocate.go "$2"
}

module=k8s.io/dynamic-resource-allocation
current=$(source_of "$module")
while read -r _ version _; do
  go mod edit -dropreplace "$module"
  rm -rf allocator
  cp -r --no-preserve=mode "$(source_of "$module@$version")" allocator
  rm -r allocator/{cel,resourceclaim}
  cp -r --no-preserve=mode "$current"/{cel,resourceclaim} allocator
  # Two alpha fields have changed since. Our slices use neither. 1.34 casts DeviceAttribute, so it needs today's layout.
  case $version in
    v0.34.*) sed -i 's/^\tVersionValue .*/&; _ [4][]string/' allocator/api/types.go ;;
    v0.36.*) sed -i /NodeAllocatableResourceMapping/d allocator/api/*.go ;;
  esac
  cp "$here/../cluster/go.mod" .
  go mod edit -replace "$module=./allocator"
  build "$version" until_1_37.go
done <"$here/releases.sum"
if [ "${K8S:-}" = 1.38 ]; then
  cp "$here/1.38.mod" go.mod
  cp "$here/1.38.sum" go.sum
  export GOGC=400
  build "$(go list -m -f '{{.Version}}' "$module")" since_1_38.go
fi
echo "$wanted" >"$output/BUILT"
