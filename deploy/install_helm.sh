#!/bin/bash
# Usage: install_helm.sh [3|4]
# Prints the path of a Helm of that major version, by default of any from 3.14. Unless it is on PATH, installs it into a cache folder:
# conda-forge's build if micromamba is installed, and otherwise a build of Helm's Go module.
set -euo pipefail

fail() {
  echo "install_helm.sh: $*" >&2
  exit 1
}

major=${1:-4}
case $major in
  3) version=3.19.0 name=helm3 ;;
  4) version=4.2.0 name=helm ;;
  *) fail "unknown major version $major: pass 3 or 4" ;;
esac
wanted="Helm $major" pattern="^v$major\\."
[ $# -gt 0 ] || wanted="Helm 3.14 or newer" pattern='^v(3\.(1[4-9]|[2-9][0-9])|[4-9]\.)'

base=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}}
folder=${base:-/var/cache}/vgpu-tools
for program in "$(command -v helm || true)" "$folder/$name"; do
  if [[ -x $program && $("$program" version --short) =~ $pattern ]]; then
    echo "$program"
    exit 0
  fi
done

mkdir -p "$folder" 2>/dev/null || fail "cannot create the folder $folder"
work=$(mktemp -d "$folder/helm.XXXXXX")
trap 'rm -rf "$work"' EXIT
if command -v micromamba >/dev/null; then
  output=$(micromamba create --yes --quiet --prefix "$work/env" --override-channels --channel conda-forge "kubernetes-helm=$version" 2>&1) ||
    echo "install_helm.sh: micromamba cannot install Helm $version, trying Go: $(tail -n 1 <<<"$output")" >&2
fi
if [ ! -x "$work/env/bin/helm" ]; then
  command -v go >/dev/null ||
    fail "$wanted is required: put it on PATH as helm (an alias is not enough), or micromamba or go to install it"
  output=$(GOBIN=$work/env/bin go install "helm.sh/helm/v$major/cmd/helm@v$version" 2>&1) ||
    fail "go cannot build Helm $version: $(tail -n 1 <<<"$output")"
fi
mv "$work/env/bin/helm" "$folder/$name"
echo "$folder/$name"
