#!/bin/bash
# Builds the guest's kernel from Debian's source, with the test module and its client, in a cache folder.
#
# Debian's own kernels lack the dmem cgroup controller. VM_KERNEL_SUITE names the suite whose current source is used.
set -euo pipefail
here=$(realpath "$(dirname "$0")")
. "$here/../../support/packages.sh"

suite=${VM_KERNEL_SUITE:-forky}

fetch_source() {
  local work=$out/download package
  rm -rf "$work"
  # The metapackage's only file is a link to the documents of the suite's current package, such as linux-source-7.2.
  unpack_packages "$suite" "$work" linux-source
  package=$(readlink "$work/usr/share/doc/linux-source") || fail "cannot tell which package linux-source of $suite stands for"
  unpack_packages "$suite" "$work" "$package"
  tar -xf "$work/usr/src/$package.tar.xz" -C "$work"
  mv "$work/$package" "$out/source"
  rm -rf "$work"
}

build_kernel() {
  local dropped
  echo "building Linux $(make -s -C "$out/source" kernelversion), which takes about 7 minutes on two cores"
  make -s -C "$out/source" KCONFIG_ALLCONFIG="$here/config" allnoconfig
  dropped=$(grep ^CONFIG_ "$here/config" | grep -vxFf "$out/source/.config") &&
    fail "the kernel of $suite does not accept ${dropped//$'\n'/ }: add what it depends on to $here/config"
  make -s -C "$out/source" -j"$(nproc)" bzImage modules
  cp "$out/source/arch/x86/boot/bzImage" "$here/config" "$out"
}

# Kbuild writes next to a module's source, so it gets a copy.
build_module() {
  mkdir -p "$out/module"
  cp -p "$here"/{Kbuild,test_gpu.c} "$out/module"
  make -s -C "$out/source" M="$out/module" modules
  cp "$out/module/test_gpu.ko" "$out"
}

require_debian
[[ $suite =~ ^[a-z-]+$ ]] || fail "VM_KERNEL_SUITE is '$suite'; expected a Debian suite, such as forky or trixie-backports"
cache=$(cache_folder vgpu-vm)
out=$cache/kernel-$suite
exec 9>"$out.lock"
flock 9

install_packages bc bison flex gcc libc6-dev libelf-dev make xz-utils
[ -d "$out/source" ] || fetch_source
cmp -s {"$here","$out"}/config || build_kernel
build_module
gcc -std=gnu23 -O2 -Wall -Wextra -Werror -static -o "$out/allocate" "$here/allocate.c"
echo "Linux $(make -s -C "$out/source" kernelversion) in $out"
