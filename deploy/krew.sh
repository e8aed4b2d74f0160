#!/bin/bash
# Packages `kubectl vgpu` for krew: writes the archive kubectl-vgpu.tar.gz and its manifest vgpu.yaml.
#
#   krew.sh FOLDER PLUGIN VERSION
#
# RELEASE_URL is the address of the folder in which the archive will be published. Without it, krew needs --archive.
# DOCS_URL is as for set_docs_url.sh.
# Source: krew.sigs.k8s.io/docs/developer-guide/plugin-manifest.
set -euo pipefail
folder=$1 plugin=$2 version=$3
archive=kubectl-vgpu.tar.gz

if [[ -n ${RELEASE_URL:-} && ! $RELEASE_URL =~ ^https?://[][A-Za-z0-9._~:/@%+-]+$ ]]; then
  echo "krew.sh: RELEASE_URL ${RELEASE_URL@Q} is invalid: use the folder's address, such as https://example.com/v$version" >&2
  exit 1
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
install -m 0755 "$plugin" "$work/kubectl-vgpu"
install -m 0644 "$(dirname "$0")/../LICENSE" "$work/LICENSE"
tar --create --gzip --owner=0 --group=0 --numeric-owner --directory "$work" kubectl-vgpu LICENSE >"$folder/$archive"
checksum=$(sha256sum <"$folder/$archive")

cat >"$folder/vgpu.yaml" <<EOF
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: vgpu
spec:
  version: v$version
  shortDescription: Inspect, resize and diagnose shared NVIDIA GPUs
  description: |
    Shows the allocation and usage of GPUs that vgpu-manager shares, explains
    why a pod is Pending, resizes shares, and checks the installation.
    On Windows, install it in WSL.
  caveats: |
    This plugin requires Python 3.14 or newer on your PATH.
    For shell completion, run:
      ln -s kubectl-vgpu "\${KREW_ROOT:-\$HOME/.krew}/bin/kubectl_complete-vgpu"
  platforms:
    - selector:
        matchExpressions:
          - {key: os, operator: In, values: [darwin, linux]}
      uri: "${RELEASE_URL:+${RELEASE_URL%/}/}$archive"
      sha256: "${checksum%% *}"
      bin: kubectl-vgpu
EOF
[ -z "${DOCS_URL:-}" ] || echo "  homepage: ${DOCS_URL%/}/README.md" >>"$folder/vgpu.yaml"
