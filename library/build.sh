#!/bin/sh
# Builds the enforcement library and its two fronts into a folder. It is a script because the image's build stage has no make.
#
#   build.sh FOLDER amd64|arm64 ZIG      the files that are shipped
#   build.sh FOLDER address|thread       with gcc's sanitizers; `address` includes the one for undefined behavior
set -eu
mkdir -p "$1/front"
folder=$(cd "$1" && pwd) build=$2 zig=${3:-}
cd "$(dirname "$0")"

compile() {
  case $build in
    # A preloaded file that needs a newer glibc than an image has would stop every program in it.
    amd64) "$zig" cc -target x86_64-linux-gnu.2.17 -s -Wl,-z,defs "$@" ;;
    arm64) "$zig" cc -target aarch64-linux-gnu.2.17 -s -Wl,-z,defs "$@" ;;
    address) gcc -g -fsanitize=address,undefined -fno-sanitize-recover=all "$@" ;;
    # The only fence orders reads of the limits file, which no thread of the process writes.
    thread) gcc -g -fsanitize=thread -Wno-tsan "$@" ;;
    *) echo "cannot build the enforcement library for $build: use amd64 or arm64" >&2 && exit 1 ;;
  esac
}

# A front has no code, only two dependencies. An empty library with the driver's SONAME stands in for the driver.
link_front() {
  compile -shared -nostdlib -o "$new/driver.so" -Wl,-soname,"$2" src/front.c
  compile -shared -nostdlib -o "$new/$1" -Wl,-z,noexecstack -Wl,--no-as-needed "$new/libvgpu-control.so" "$new/driver.so" src/front.c
}

# The files are built elsewhere and renamed, so a process that has an old one mapped keeps it.
new=$(mktemp -d "$folder/.new-XXXXXX")
trap 'rm -rf "$new"' EXIT
export LC_ALL=C # for the order of the sources
# An image may lack libpthread, from which zig would take even `open`. So its stub of libc comes first. Only its log has the path.
libc=
if [ "$build" = amd64 ] || [ "$build" = arm64 ]; then
  libc=$(compile -v -O2 -shared -o "$new/empty.so" src/front.c 2>&1 | sed -n 's|.*libpthread\.so\.0 \(.*/libc\.so\.6\) .*|\1|p')
fi
# musl, which loads the same file, lacks glibc's fortified functions.
compile -std=gnu23 -D_GNU_SOURCE -Isrc -Wall -Wextra -Wshadow -Wmissing-prototypes -Wvla -Werror \
  -O2 -U_FORTIFY_SOURCE -fPIC -fvisibility=hidden -o "$new/libvgpu-control.so" src/*/*.c ${libc:+"$libc"} \
  -shared -Wl,-soname,libvgpu-control.so -Wl,-z,nodelete -Wl,-z,now
link_front cuda.so libcuda.so.1
link_front nvml.so libnvidia-ml.so.1
mv "$new/cuda.so" "$new/nvml.so" "$folder/front"
mv "$new/libvgpu-control.so" "$folder"
