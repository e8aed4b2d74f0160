#!/bin/bash
# Puts containerd 1.7 and 2.x, side by side, into a cache folder, and runc, busybox-static and musl on the host.
#
# Nothing is started or configured. Debian 12 has neither containerd with NRI, so the packages come from later suites. They need
# only libc6 >= 2.34 and runc, both of which Debian 12 has; a later suite's runc would need a later libc. Where the cache is,
# vgpu_simulator/containerd/daemon.py knows too.
set -euo pipefail
. "$(dirname "$0")/../support/packages.sh"

# The line of releases, and the suite of the archive that has it.
declare -A suites=([1.7]=trixie [2]=forky)

# version_of CONTAINERD: its number, as 1.7.24; nothing where the program does not run.
version_of() {
  "$1" --version 2>/dev/null | sed -n 's/^[^0-9]*[^ ]* v\{0,1\}\([0-9]*\.[0-9]*\.[0-9]*\).*/\1/p'
}

is_wanted() { # LINE VERSION
  case $1:$2 in
    1.7:1.7.* | 2:2.*) return 0 ;;
    *) return 1 ;;
  esac
}

is_installed() { # LINE
  local program=$cache/$1/usr/bin/containerd
  [ -x "$program" ] && is_wanted "$1" "$(version_of "$program")"
}

install_containerd() { # LINE
  local line=$1 suite=${suites[$1]} work=$cache/.$1.new found
  rm -rf "$work"
  unpack_packages "$suite" "$work" containerd
  found=$(version_of "$work/usr/bin/containerd")
  [ -n "$found" ] || fail "containerd of $suite does not run on this system: $("$work/usr/bin/containerd" --version 2>&1 | tail -n 1)"
  is_wanted "$line" "$found" || fail "$suite has containerd $found where $line was expected"
  rm -rf "${cache:?}/$line"
  mv "$work" "$cache/$line"
}

require_debian
cache=$(cache_folder vgpu-containerd)
# Two runs at once would unpack over each other.
exec 9>"$cache/.lock"
flock 9

install_packages runc busybox-static musl
for line in 1.7 2; do
  is_installed "$line" || install_containerd "$line"
  echo "containerd $(version_of "$cache/$line/usr/bin/containerd") in $cache/$line"
done
