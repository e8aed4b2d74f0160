#!/bin/bash
# Puts a release into a folder: all that somebody needs to install the stack without this repository. `make release` builds the
# images first, and has syft on PATH.
#
#   release.sh FOLDER IMAGE_PREFIX IMAGE_TAG PLUGIN
#
#   vgpu-<service>.tar.gz     an image as an OCI archive, for `ctr -n k8s.io images import` and `docker load`
#   vgpu-<service>.cdx.json   the Python and Debian packages in the image (CycloneDX)
#   install-<overlay>.yaml    for `kubectl apply -f`
#   manifests.tar.gz          an overlay to change, and what it is made from, for `kubectl apply -k`
#   kubectl-vgpu              `kubectl vgpu`, for the PATH of its users
#   SHA256SUMS
#
# The manifests pin the enforcement library's image by digest, because all of upstream's tags move. From the environment:
#
#   LIBRARY_IMAGE    another image than the one in components/library-set
#   LIBRARY_DIGEST   its digest, sha256:...; no registry is contacted then
set -euo pipefail
folder=$1 prefix=$2 tag=$3 plugin=$(realpath "$4")
here=$(cd "$(dirname "$0")" && pwd)
default_library=ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest

fail() {
  echo "release.sh: $*" >&2
  exit 1
}

resolve_digest() { # IMAGE
  local name=${1##*/} repository=$1 known
  timeout 60 docker buildx imagetools inspect --format '{{json .Manifest.Digest}}' "$1" | tr -d '"' && return
  [[ $name != *:* ]] || repository=${1%:*}
  for known in $(docker image inspect --format '{{range .RepoDigests}}{{println .}}{{end}}' "$1" 2>/dev/null); do
    [ "${known%@*}" = "${repository#docker.io/}" ] || continue
    echo "release.sh: the registry did not resolve $1: using the digest of the local copy" >&2
    echo "${known#*@}"
    return
  done
  return 1
}

pinned_library() {
  local image=${LIBRARY_IMAGE:-$default_library} digest=${LIBRARY_DIGEST:-}
  if [[ $image == *@* ]]; then
    [[ -z $digest || $digest == "${image#*@}" ]] || fail "LIBRARY_IMAGE and LIBRARY_DIGEST have different digests: set only one"
    digest=${image#*@} image=${image%%@*}
  fi
  [[ $image =~ ^[a-z0-9][A-Za-z0-9._:/-]*$ ]] || fail "LIBRARY_IMAGE ${image@Q} is not a valid image name: use REGISTRY/NAME:TAG"
  [ -n "$digest" ] || digest=$(resolve_digest "$image") ||
    fail "cannot resolve the digest of $image: pass LIBRARY_DIGEST=sha256:..., or LIBRARY_IMAGE with a copy in a reachable registry"
  [[ $digest =~ ^sha256:[0-9a-f]{64}$ ]] || fail "${digest@Q} is not a valid digest: set LIBRARY_DIGEST to sha256: and 64 hex digits"
  echo "$image@$digest"
}

pack_image() { # SERVICE
  local image=${prefix}vgpu-$1:$tag archive=$work/vgpu-$1.tar
  docker save --output "$archive" "$image"
  # Before version 25, Docker wrote a format of its own.
  tar -tf "$archive" oci-layout >/dev/null 2>&1 || fail "this Docker writes no OCI archives; use version 25 or newer"
  syft scan --quiet --source-name "${image%:*}" --source-version "$tag" --output "cyclonedx-json=$folder/vgpu-$1.cdx.json" \
    "docker-archive:$archive"
  gzip --fast --no-name --stdout "$archive" >"$folder/vgpu-$1.tar.gz"
  rm "$archive"
}

# render OVERLAY: the overlay with the images of this release. The components are for production: they change its pod.
render() {
  local components=
  [ "$1" = production ] || components='/^components:/,/^images:/{/^images:/!d}'
  sed -e "s|registry.example.com/|$prefix|" -e "s|newTag: [^}]*|newTag: \"$tag\"|" -e "s|overlays/production$|overlays/$1|" \
    -e "$components" "$here/overlay/kustomization.yaml" >"$work/manifests/kustomization.yaml"
  "$here/render.sh" "$work/manifests"
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
[ -z "$(ls -A "$folder" 2>/dev/null)" ] || [ -f "$folder/SHA256SUMS" ] ||
  fail "$folder has files that are no release: choose an empty folder"
library=$(pinned_library)
echo "enforcement library: $library"
rm -rf "$folder"
mkdir -p "$folder" "$work/manifests"
cp -r "$here/kustomize" "$work/manifests/vgpu"
# In the component, so that a user's own overlay gets the digest too.
sed -i "s|$default_library|$library|" "$work/manifests/vgpu/components/library-set/kustomization.yaml"

for service in device-plugin dra-plugin monitor nri-plugin registry webhook; do pack_image "$service"; done
for overlay in "$here"/kustomize/overlays/*/; do
  overlay=$(basename "$overlay")
  render "$overlay" >"$folder/install-$overlay.yaml"
done
render production >/dev/null
tar -czf "$folder/manifests.tar.gz" -C "$work/manifests" .
install -m 0755 "$plugin" "$folder/kubectl-vgpu"
cd "$folder"
sha256sum -- * >"$work/SHA256SUMS"
mv "$work/SHA256SUMS" .
ls -lh
