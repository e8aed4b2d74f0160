#!/bin/bash
# Builds Cluster Autoscaler with its kwok provider from its Go module into a cache folder. Nothing is started.
#
# It is built from a copy without three optional features: capacity buffers, provisioning requests and capacity quotas. They
# need the module k8s.io/autoscaler/cluster-autoscaler/apis, which not every Go proxy serves. cluster-autoscaler.mod replaces the
# module's own file, and has the versions of ../cluster/go.mod, so that Go reuses that build's packages.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/support/go_build.sh
. "$here/../support/go_build.sh"

module=sigs.k8s.io/cluster-autoscaler version=v0.0.0-k8s.v1.37.0 sum=h1:uXPTbh+F+eE4JGrZBffY3mLfM6O4a6EPO89ZC2u4MoQ=

copy_source() { # FOLDER
  local download
  download=$(cd / && go mod download -json "$module@$version") || fail "cannot download $module@$version"
  grep -qF "\"$sum\"" <<<"$download" || fail "$module@$version does not have the checksum $sum"
  cp -r --no-preserve=mode "$(sed -n 's/^\t"Dir": "\(.*\)",$/\1/p' <<<"$download")" "$1"
  cp "$here/cluster-autoscaler.mod" "$1/go.mod"
  cp "$here/cluster-autoscaler.sum" "$1/go.sum"
}

remove_features() ( # FOLDER
  cd "$1/pkg"
  rm builder/clients.go
  sed -i /cqv1beta1/d ../kwok/main.go
  sed -i -e '/^\tvar provisioningRequestInjector/,/^\tif autoscalingOptions.ProactiveScaleupEnabled/{/ProactiveScaleupEnabled/!d}' \
    -e '/^func .* WithProvisioningRequestClient/,/^}/d' -e 's/, provisioningRequestInjector,/, nil,/' \
    -e '/capacitybuffer\|capacityquota\|provreq\|core\/utils"\|clientgoscheme\|kube_util/d' builder/autoscaler.go
  sed -i -e '/if opts.CapacityQuotasEnabled/,+2d' -e '/capacityquota\|CapacityBufferPodsRegistry/d' builder/autoscaler_factory.go
  sed -i /fakepods/d core/options/autoscaler.go
  sed -i -e '/if a.capacityBufferPodsRegistry/,+2d' -e 's/capacityBufferPodsRegistry \*fakepods.Registry) /) /' \
    -e '/fakepods\.Registry\|fakepods"\|capacityBufferPodsRegistry/d' core/static_autoscaler.go
  sed -i -e '/IsFakeCapacityBuffersPod/,+1d' -e /capacitybufferpodlister/d core/scaledown/actuation/drain.go
)

command -v go >/dev/null || fail "go is not on PATH; it builds Cluster Autoscaler. Install Go 1.27 or newer"
wanted="Cluster Autoscaler $version, $(go env GOVERSION), $(cat "$0" "$here/cluster-autoscaler.mod" | sha256sum | cut -c 1-12)"

base=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}}
cache=${base:-/var/cache}/vgpu-cluster-autoscaler
mkdir -p "$cache" 2>/dev/null || fail "cannot create the folder $cache"
exec 9>"$cache/.lock"
flock 9

if [ "$(cat "$cache/BUILT" 2>/dev/null)" != "$wanted" ]; then
  echo "building Cluster Autoscaler $version, which takes a few minutes"
  log=$cache/build.log
  rm -rf "$cache/source" "$cache/BUILT"
  copy_source "$cache/source"
  remove_features "$cache/source"
  here=$cache/source build go.mod "$cache" ""
  rm -r "$cache/source"
  echo "$wanted" >"$cache/BUILT"
fi
echo "$wanted in $cache"
