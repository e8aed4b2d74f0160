#!/bin/bash
# Installs Helm into a cache folder, unless it is on PATH, and prints its path. It takes conda-forge's build if micromamba is
# installed, and otherwise builds Helm's Go module.
set -euo pipefail

version=4.2.0

fail() {
  echo "install_helm.sh: $*" >&2
  exit 1
}

base=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}}
folder=${base:-/var/cache}/vgpu-tools
if PATH=$PATH:$folder command -v helm; then
  exit 0
fi

mkdir -p "$folder" 2>/dev/null || fail "cannot create the folder $folder"
work=$(mktemp -d "$folder/helm.XXXXXX")
trap 'rm -rf "$work"' EXIT
if command -v micromamba >/dev/null; then
  output=$(micromamba create --yes --quiet --prefix "$work/env" --override-channels --channel conda-forge "kubernetes-helm=$version" 2>&1) ||
    echo "install_helm.sh: micromamba cannot install Helm $version, trying Go: $(tail -n 1 <<<"$output")" >&2
fi
if [ ! -x "$work/env/bin/helm" ]; then
  command -v go >/dev/null || fail "cannot install Helm $version: put helm, micromamba or go on PATH"
  output=$(GOBIN=$work/env/bin go install "helm.sh/helm/v4/cmd/helm@v$version" 2>&1) ||
    fail "go cannot build Helm $version: $(tail -n 1 <<<"$output")"
fi
mv "$work/env/bin/helm" "$folder/helm"
echo "$folder/helm"
