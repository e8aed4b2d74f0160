#!/bin/bash
# Runs a command on cgroup v2, also on a machine with hybrid cgroups: cgroup_v2.sh make test-containerd. Needs root on Debian 12.
# Only the command sees the mounts that this takes.
set -euo pipefail
. "$(dirname "$0")/../support/packages.sh"

# The unified tree of a hybrid machine lacks the controllers that v1 holds, and runc fails on a limit that it cannot set.
cover_runc() { # FOLDER
  cp /usr/sbin/runc "$1/runc"
  cat >"$1/without-limits" <<'SCRIPT'
#!/bin/sh
for argument; do
  [ "$previous" != --bundle ] || spec=$argument/config.json
  previous=$argument
done
if [ -n "$spec" ]; then
  jq 'del(.linux.resources | .cpu, .memory, .pids, .blockIO, .unified)' "$spec" >"$spec.new" && mv "$spec.new" "$spec" || exit
fi
SCRIPT
  echo "exec ${1@Q}/runc \"\$@\"" >>"$1/without-limits"
  chmod +x "$1/without-limits"
  mount --bind "$1/without-limits" /usr/sbin/runc
}

[ $# -gt 0 ] || fail "say which command to run on cgroup v2"
if grep -qsw cpu /sys/fs/cgroup/cgroup.controllers; then exec "$@"; fi

require_debian
tree=$(findmnt --noheadings --first-only --direction backward --types cgroup2 --output TARGET) ||
  fail "this machine has only cgroup v1; boot it with systemd.unified_cgroup_hierarchy=1"
install_packages jq runc
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
unshare --mount --propagation private bash -euc "$(declare -f cover_runc)"'
  mkdir "$1/tree"
  mount --bind "$0" "$1/tree"
  umount --lazy /sys/fs/cgroup
  mount --move "$1/tree" /sys/fs/cgroup
  cover_runc "$1"
  exec "${@:2}"' "$tree" "$scratch" "$@"
