#!/bin/bash
# Builds the root file system of the test VM in a cache folder: Debian 13 with systemd, AppArmor, SELinux, runc and crun.
# Then builds its kernel.
#
# The folder also contains QEMU 10, which run.sh starts in a chroot. The guest's kernel has panicked under QEMU 7.2 of Debian 12.
set -euo pipefail
. "$(dirname "$0")/../support/packages.sh"

packages=(systemd systemd-sysv dbus apparmor kmod procps iproute2 mount runc crun busybox-static qemu-system-x86
  selinux-policy-default policycoreutils conmon skopeo
  # The host's Python runs in the guest and needs these.
  libexpat1 libffi8 libsqlite3-0 libreadline8t64 libstdc++6)

require_debian
[ "$(uname -m)" = x86_64 ] || fail "the guest runs this host's programs and is x86_64, but this host is $(uname -m)"
cache=$(cache_folder vgpu-vm)
exec 9>"$cache/.lock"
flock 9

install_packages mmdebstrap e2fsprogs
if [ "$(cat "$cache/packages" 2>/dev/null)" != "${packages[*]}" ]; then
  rm -rf --one-file-system "$cache"/{packages,root,runc,disk.*}
  # The host's proxy settings apply to the guest's packages too.
  apt-config dump Acquire::http Acquire::https >"$cache/apt.conf"
  quietly "cannot build the guest" unshare --mount mmdebstrap --variant=essential --include="${packages[*]}" \
    --aptopt="$cache/apt.conf" --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/doc/*' \
    --dpkgopt='path-exclude=/usr/share/locale/*' trixie "$cache/root" "deb $(archive) trixie main"
  echo "${packages[*]}" >"$cache/packages"
fi
# A pod with a user namespace needs runc 1.2, and Debian 13 has 1.1. The program keeps its path, which its AppArmor profile names.
if ! cmp -s "$cache"/{runc,root}/usr/sbin/runc; then
  unpack_packages forky "$cache/runc" runc
  cp "$cache"/{runc,root}/usr/sbin/runc
  rm -f "$cache"/disk.*
fi
quietly "runc does not run in the guest" chroot "$cache/root" runc --version
echo "guest in $cache/root"
bash "$(dirname "$0")/kernel/build.sh"
