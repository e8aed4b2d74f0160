#!/bin/bash
# Usage: client.sh crane|krew
# Prints the path of a program that users run, after building it from its Go module into a cache folder.
set -euo pipefail
. "$(dirname "$0")/../support/packages.sh"

case $1 in
  crane) package=github.com/google/go-containerregistry/cmd/crane@v0.22.1 ;;
  krew) package=sigs.k8s.io/krew/cmd/krew@v0.4.3 ;;
  *) fail "unknown program $1: pass crane or krew" ;;
esac

folder=$(cache_folder "vgpu-tools/$1-${package#*@}")
if [ ! -x "$folder/$1" ]; then
  command -v go >/dev/null || fail "cannot build $1: put go on PATH"
  GOBIN=$folder quietly "go cannot build $1" go install "$package"
fi
echo "$folder/$1"
