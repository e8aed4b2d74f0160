#!/bin/bash
# Puts NVIDIA's real parts into a cache folder: the container toolkit, the device plugin and nvml.h from their Go modules, the
# user-space files of two driver branches from Debian's non-free packages, and a virtual environment with cuda-bindings, nvitop,
# ptxas and cuda.h. Debian's packages are unpacked, not installed. NVIDIA's licenses apply to the driver and CUDA files: never
# commit them. vgpu_testkit/nvidia/parts.py reads the folder.
#
# With --platforms it instead fetches the oldest and the newest libcuda, one for arm64, and glibc 2.17 for both architectures.
set -euo pipefail
. "$(dirname "$0")/../support/packages.sh"

here=$(realpath "$(dirname "$0")")
lock=$here/requirements.lock
# NVML's symbols are resolved when the programs load the library.
linker=-Wl,--export-dynamic,--unresolved-symbols=ignore-in-object-files,-z,lazy
toolkit=github.com/NVIDIA/nvidia-container-toolkit toolkit_version=v1.20.2
go_nvml=github.com/NVIDIA/go-nvml@v0.13.5-0
packages=(
  firmware-nvidia-gsp libcuda1 libcudadebugger1 libegl-nvidia0 libgles-nvidia1 libgles-nvidia2 libglx-nvidia0 libnvcuvid1
  libnvidia-{allocator1,api1,cfg1,egl-gbm1,egl-wayland1,eglcore,encode1,fbc1,glcore,glvkspirv,ml1,ngx1,nvvm4,opticalflow1}
  libnvidia-{pkcs11-openssl3,ptxjitcompiler1,rtcore} libnvoptix1 xserver-xorg-video-nvidia
  nvidia-{cuda-mps,driver-bin,egl-common,opencl-common,opencl-icd,persistenced,smi,vdpau-driver,vulkan-common,vulkan-icd}
)

unpack_driver() { # BRANCH SUITE PACKAGE...
  local branch=$1 suite=$2 name=driver-$1${ARCHITECTURE:+-$ARCHITECTURE}
  local work=$cache/.$name.new
  shift 2
  [ ! -d "$cache/$name" ] || return 0
  rm -rf "$work"
  COMPONENTS="main contrib non-free non-free-firmware" unpack_packages "$suite" "$work" "$@"
  [ -n "$(find "$work" -name "libcuda.so.$branch.*")" ] || fail "$suite no longer has driver $branch; update this script"
  mv "$work" "$cache/$name"
}

unpack_conda() { # FOLDER PACKAGE MORE_OPTIONS...
  local folder=$cache/$1 work=$cache/.$1.new
  shift
  [ ! -d "$folder" ] || return 0
  command -v micromamba >/dev/null || fail "micromamba is not on PATH; it fetches $1 from conda-forge"
  rm -rf "$work"
  quietly "cannot fetch $1" micromamba create --yes --quiet --no-deps --prefix "$work" --channel conda-forge "$@"
  mv "$work" "$folder"
}

# 470 is the first branch with all the functions that the library needs.
install_platforms() {
  install_packages qemu-user-static
  unpack_driver 470 bookworm libnvidia-tesla-470-{cuda1,ml1}
  unpack_conda driver-595 cuda-compat-impl=595.45.04
  ARCHITECTURE=arm64 unpack_driver 550 trixie libcuda1 libnvidia-ml1
  unpack_conda glibc-x86_64 sysroot_linux-64=2.17
  unpack_conda glibc-aarch64 sysroot_linux-aarch64=2.17 --platform linux-aarch64
  echo "Drivers 470, 595 and 550 for arm64, and glibc 2.17 in $cache"
}

# With the version of Python in the tests' image python:3.14-slim: a pod mounts these packages. A virtual environment cannot be
# renamed, so the copy of the lock marks it as complete.
install_wheels() {
  local venv=$cache/venv
  ! cmp -s "$lock" "$venv/requirements.lock" || return 0
  quietly "cannot create $venv" "python$(cat "$here/../../.python-version")" -m venv --clear "$venv"
  "$venv/bin/pip" install --quiet --disable-pip-version-check --no-compile --require-hashes --no-deps -r "$lock"
  cp "$lock" "$venv/requirements.lock"
}

build_toolkit() {
  local wanted="$toolkit_version $go_nvml"
  [ "$(cat "$cache/BUILT" 2>/dev/null)" != "$wanted" ] || return 0
  command -v go >/dev/null || fail "go is not on PATH; it builds NVIDIA's container toolkit"
  cd "$cache"
  quietly "cannot build the toolkit" env GOBIN="$cache/toolkit" go install -trimpath \
    -ldflags "-s -w -extldflags=$linker -X $toolkit/internal/info.version=${toolkit_version#v}" \
    "$toolkit"/cmd/nvidia-{ctk,cdi-hook,container-runtime}@$toolkit_version
  install -D -m 0644 "$(go mod download -json $go_nvml | jq -r .Dir)/pkg/nvml/nvml.h" include/nvml.h
  echo "$wanted" >BUILT
}

# go.mod pins the release. To change it: go get -C tests/nvidia github.com/NVIDIA/k8s-device-plugin@VERSION
build_device_plugin() {
  local folder=$cache/device-plugin
  ! cmp -s "$here/go.mod" "$folder/go.mod" || return 0
  command -v go >/dev/null || fail "go is not on PATH; it builds NVIDIA's device plugin"
  quietly "cannot build the device plugin" env GOGC=400 GOFLAGS="-buildvcs=false -mod=readonly" go build -C "$here" -trimpath \
    -gcflags all=-dwarf=false -ldflags "-s -w -extldflags=$linker" -o "$folder/" tool
  local source
  source=$(go list -C "$here" -m -f '{{.Dir}}' github.com/NVIDIA/k8s-device-plugin)
  install -m 0644 "$source/deployments/static/nvidia-device-plugin.yml" "$here/go.mod" "$folder"
}

require_debian
cache=$(cache_folder vgpu-nvidia)
exec 9>"$cache/.lock"
flock 9

if [ "${1:-}" = --platforms ]; then
  install_platforms
  exit
fi
install_packages jq libx11-6 libxext6  # the GLX and Vulkan driver links against the last two
unpack_driver 550 trixie "${packages[@]}" libnvidia-gpucomp
unpack_driver 535 bookworm "${packages[@]}"
install_wheels
build_toolkit
build_device_plugin
echo "NVIDIA Container Toolkit $toolkit_version, device plugin, headers, drivers 535 and 550, ptxas and clients in $cache"
