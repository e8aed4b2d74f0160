#!/bin/bash
# Boots the guest of install.sh and runs tests/vm in it. Arguments go to pytest; `--shell` opens a shell instead.
# VM_LSM chooses the security module and its tests: apparmor (the default), or selinux for tests/vm/selinux.
#
# The guest has no network device, sees this repository read-only, and keeps no change to its disk.
set -euo pipefail
. "$(dirname "$0")/../support/packages.sh"

repository=$(realpath "$(dirname "$0")/../..")
python=$repository/.venv/bin/python
cache=$(cache_folder vgpu-vm)
root=$cache/root
kernel=kernel-${VM_KERNEL_SUITE:-forky}
containerd=$(cache_folder vgpu-containerd)/2/usr/bin
crio=$(cache_folder vgpu-crio)/usr/bin
lsm=${VM_LSM:-apparmor}
# Emulation is slow. The guest's clock runs this many times slower, so the timeouts of the product and the tests stay as they are.
slowdown=${VM_SLOWDOWN:-10}

# The interpreter of the virtual environment with its standard library, wherever it is installed.
python_files() {
  "$python" -c 'import glob, os, sys, sysconfig
programs = glob.glob(os.path.dirname(sys._base_executable) + "/python3*")
libraries = glob.glob(sysconfig.get_config_var("LIBDIR") + "/libpython3*.so*") + glob.glob(sys.base_prefix + "/lib/*.so*")
print(*programs, *libraries, sysconfig.get_path("stdlib"), sep="\n")'
}

make_disk() {
  python_files | tar -cP --exclude={site-packages,test,'*.a','*.opt-?.pyc'} -T - | tar -x -C "$root" 2>/dev/null
  # SELinux gives the runtimes their domains by these paths.
  cp "$containerd"/{containerd,containerd-shim-runc-v2,ctr} "$crio"/{crio,pinns} "$root/usr/bin"
  # Compiling the other profiles takes minutes under emulation.
  find "$root/etc/apparmor.d" -maxdepth 1 -type f ! -name runc ! -name crun -delete
  mkdir -p "$root"/{job,repository}
  cat >"$root/etc/systemd/system/job.service" <<'UNIT'
[Unit]
Wants=dbus.service
After=dbus.service
# The kernel has no ACPI to power off with. QEMU exits when the guest reboots.
SuccessAction=reboot-immediate
FailureAction=reboot-immediate
[Service]
# Under SELinux, busybox keeps the job's unconfined domain. mount(8) has a domain that may not use 9p.
ExecStart=sh -c 'busybox mount -t 9p job /job && bash /job/script || dmesg'
StandardInput=tty
UNIT
  # The only change to Debian's policy. Confined, the runtimes may not mount most host paths, such as this repository.
  printf '(typepermissive %s)\n' dockerd_t crio_t crio_conmon_t >"$root/tmp/permissive_runtimes.cil"
  quietly "cannot build the policy" chroot "$root" semodule --noreload --install /tmp/permissive_runtimes.cil
  quietly "cannot label the guest" chroot "$root" setfiles -F /etc/selinux/default/contexts/files/file_contexts /
  rm -f "$cache/disk.img"
  mkfs.ext4 -q -O ^has_journal -d "$root" "$cache/disk.img" 4G >/dev/null
}

write_script() {
  local command=(pytest "$@")
  local tests="tests/vm --ignore tests/vm/selinux" label=
  [ "$lsm" = apparmor ] || tests=tests/vm/selinux label=,context=system_u:object_r:usr_t:s0
  [ "${1:-}" != --shell ] || command=(bash)
  cat <<SCRIPT
mkdir -p ${repository@Q}
busybox mount -t 9p -o ro,cache=loose,access=any,msize=512000$label repository ${repository@Q}
cd ${repository@Q}
echo "Linux \$(uname -r)"
mkdir -p /root/.cache && cp -r /job/vgpu-external-library /root/.cache
export VGPU_IN_TEST_VM=1 PYTEST_DISABLE_PLUGIN_AUTOLOAD=1
pytest() { .venv/bin/python -m pytest -p pytest_asyncio.plugin -p pytest_timeout -p no:cacheprovider -v -m vm $tests "\$@"; }
export -f pytest
${command[*]@Q}
echo \$? >/dev/ttyS1
SCRIPT
}

# The exit code of the tests arrives on the second serial port, because SELinux does not let the guest create files in /job.
boot() {
  local khz
  khz=$(awk -v slowdown="$slowdown" '/^cpu MHz/ { printf "%.0f", $4 * 1000 * slowdown; exit }' /proc/cpuinfo)
  local options=(root=/dev/vda rootfstype=ext4 rw console=ttyS0 quiet panic=-1 "lsm=$lsm" enforcing=1 no_timer_check
    tsc=reliable "tsc_early_khz=$khz" systemd.unit=job.service)
  unshare --mount --net sh -euc '
    mount --bind -o ro "$1" "$0/repository"; mount --bind "$2" "$0/job"; mount --bind "$3" "$0/mnt"; mount -t proc proc "$0/proc"
    shift 3; exec chroot "$0" "$@"' "$root" "$repository" "$job" "$cache" \
    env TMPDIR=/var/tmp timeout --foreground 1h \
    qemu-system-x86_64 -accel tcg -cpu Nehalem -smp 1 -m 4096 -nodefaults -nic none -display none -no-reboot \
    -serial stdio -serial file:/job/status \
    -kernel "/mnt/$kernel/bzImage" -append "${options[*]}" -drive file=/mnt/disk.img,format=raw,if=virtio,snapshot=on \
    -virtfs local,path=/repository,mount_tag=repository,security_model=none,readonly=on,multidevs=remap \
    -virtfs local,path=/job,mount_tag=job,security_model=none
}

require_debian
[ -e "$cache/packages" ] && [ -e "$cache/$kernel/test_gpu.ko" ] && [ -x "$containerd/containerd" ] && [ -x "$crio/crio" ] &&
  [ -x "$python" ] || fail "parts are missing: run make test-vm"
[[ $lsm =~ ^(apparmor|selinux)$ ]] || fail "VM_LSM is '$lsm'; expected apparmor or selinux"
[[ $slowdown =~ ^[1-9][0-9]?$ ]] || fail "VM_SLOWDOWN is '$slowdown'; expected a whole number from 1 to 99"

inputs=$(python_files; "$python" -VV; "$containerd/containerd" --version; cksum "$crio"/{crio,pinns}; declare -f make_disk)
# Guests that start together check the disk one at a time, so only the first rebuilds it. Then they run side by side.
exec 8>"$cache/.disk.lock" 9>"$cache/.lock"
flock 8
flock --shared 9
if [ "$(cat "$cache/disk.inputs" 2>/dev/null)" != "$inputs" ]; then
  flock 9
  make_disk
  echo "$inputs" >"$cache/disk.inputs"
  flock --shared 9
fi
exec 8>&-
"$python" -m compileall -q "$repository"/{shared,services,simulator,tests/support}

job=$(mktemp -d)
trap 'rm -rf "$job"' EXIT
cp "$cache/$kernel"/{test_gpu.ko,allocate} "$job"
# The guest has no compiler.
find_external='from vgpu_testkit.node import external_library; print(external_library.folder().parent)'
cp -r "$(PYTHONPATH=$repository/tests/support "$python" -c "$find_external")" "$job"
write_script "$@" >"$job/script"
boot
[ -s "$job/status" ] || fail "the guest stopped before the tests finished; its console is above"
exit "$(tr -d '\r' <"$job/status")"
