#!/bin/bash
# Builds all images: images.sh PREFIX TAG [DOCKER_BUILD_OPTION...]. Without arguments, prints their names.
# ONLY_IMAGES selects some of them to build.
set -euo pipefail
cd "$(dirname "$0")/.."
names=(vgpu-{device-plugin,dra-plugin,kubectl,monitor,nri-plugin,registry,simulator,webhook})
[ $# -gt 0 ] || exec printf '%s\n' "${names[@]}"
prefix=$1 tag=$2
shift 2

for name in ${ONLY_IMAGES:-${names[*]}}; do
  source=(--target "${name#vgpu-}")
  [ "$name" != vgpu-simulator ] || source=(--file simulator/Dockerfile)
  docker build "${source[@]}" "$@" --tag "$prefix$name:$tag" .
done
