#!/bin/bash
# Installs what the release test needs into a cache folder, and prints that folder: a registry, QEMU's user mode, and the root file
# system of a base image for arm64. Needs root on Debian 12 for amd64, and micromamba.
set -euo pipefail
. "$(dirname "$0")/../support/packages.sh"
. "$(dirname "$0")/python.sh"
require_debian
cache=$(cache_folder vgpu-cross)
version=$(cat "$(dirname "$0")/../../.python-version")

if [ "$(cat "$cache/READY" 2>/dev/null)" != "$version" ]; then
  install_packages mmdebstrap
  unpack_packages bookworm "$cache" docker-registry qemu-user-static
  find "$cache/usr/bin" -name 'qemu-*' -not -name qemu-aarch64-static -delete
  # Extracting runs no program of the packages.
  mmdebstrap --quiet --mode=root --variant=extract --architectures=arm64 --include=libc6,libstdc++6 \
    bookworm "$cache/arm64.tar" "$(archive)"
  rm -rf "$cache/python"
  add_python "$cache/python" --platform linux-aarch64
  tar --append --file "$cache/arm64.tar" -C "$cache/python" ./usr/local
  rm -rf "$cache/python"
  echo "$version" >"$cache/READY"
fi >&2
echo "$cache"
