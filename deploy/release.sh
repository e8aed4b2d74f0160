#!/bin/bash
# Puts a release into a folder: all that is needed to install the stack without this repository. `make release` builds the
# images first, and has syft on PATH.
#
#   release.sh FOLDER IMAGE_PREFIX IMAGE_TAG PLUGIN [VERSION [REGISTRY]]
#
#   vgpu-<service>.tar.gz     an image as an OCI archive, for `ctr -n k8s.io images import` and `docker load`
#   vgpu-<service>.cdx.json   the Python and Debian packages in the image (CycloneDX)
#   install-<overlay>.yaml    for `kubectl apply -f`
#   manifests.tar.gz          an overlay to change, and what it is made from, for `kubectl apply -k`
#   vgpu-<version>.tgz        the Helm chart
#   kubectl-vgpu              `kubectl vgpu`, for the PATH of its users
#   kubectl-vgpu.tar.gz       the same for krew, with its manifest vgpu.yaml
#   SHA256SUMS
#
# The manifests name the enforcement library's image by a recorded digest, because all of upstream's tags move. With
# REGISTRY, the image is copied there and they name the copy, because upstream may delete an image that has lost its tag. No file
# is written unless that image passes the validation of a node. From the environment:
#
#   DOCS_URL         where this version's source tree is published, for links to the manual
#   LIBRARY_IMAGE    another image than the recorded one
#   LIBRARY_DIGEST   another digest, sha256:...; a failed copy is then only a warning
#   LIBRARY_VERIFY   false: do not verify upstream's signature, although cosign is installed
#   OVERLAYS         the overlays to render; all by default
#   RELEASE_URL      where the files will be published, for the krew manifest
set -euo pipefail
folder=$1 prefix=$2 tag=$3 plugin=$(realpath "$4") version=${5:-} copy_to=${6:-}
here=$(cd "$(dirname "$0")" && pwd)
images=$("$here/images.sh")
registry= name_prefix=
if [[ $prefix == */ ]]; then registry=${prefix%/}; else name_prefix=$prefix; fi
. "$here/library_image.sh"
. "$here/dist.sh"

has_image() { # NAME@DIGEST
  local found
  found=$(timeout 60 docker buildx imagetools inspect --raw "$1" 2>/dev/null | sha256sum) && [ "sha256:${found%% *}" = "${1#*@}" ]
}

# Prints the name of the copy. Its tag comes from the digest, so that no later release moves it and exposes it to garbage collection.
copy_library() { # NAME@DIGEST
  local digest=${1#*@}
  local copy=$copy_to/vgpu-library:${digest:7:12}
  # A registry that has the image, as from an earlier release, needs no access to the source.
  if ! has_image "$copy@$digest"; then
    # buildx copies an index unchanged, with the images of all platforms. A single image keeps its digest inside a new index.
    docker buildx imagetools create --progress quiet --tag "$copy" "$1" >&2 ||
      fail "cannot copy $1 to $copy: check that the source is reachable (or set LIBRARY_IMAGE to a mirror), that the repository" \
        "$copy_to/vgpu-library exists and that you are logged in (docker login), then retry"
    has_image "$copy@$digest" ||
      fail "$copy does not have the digest $digest after the copy: use a registry that stores manifests unchanged"
  fi
  echo "$copy@$digest"
}

pack_image() { # SERVICE
  # Not in the temporary folder, because Docker's snap has a /tmp of its own.
  local image=${prefix}vgpu-$1:$tag archive
  archive=$(realpath "$folder")/vgpu-$1.tar
  docker save --output "$archive" "$image"
  # Before version 25, Docker wrote a format of its own.
  tar -tf "$archive" oci-layout >/dev/null 2>&1 || fail "this Docker writes no OCI archives; use version 25 or newer"
  syft scan --source-name "${image%:*}" --source-version "$tag" --output "cyclonedx-json=$folder/vgpu-$1.cdx.json" \
    "docker-archive:$archive" 2>"$work/syft.log" || fail "syft cannot list the packages of $image: $(<"$work/syft.log")"
  gzip --fast --no-name --stdout "$archive" >"$folder/vgpu-$1.tar.gz"
  rm "$archive"
}

# Writes the user's overlay on top of one of ours, with the images of this release.
write_overlay() { # OVERLAY
  local without= name
  case $1 in device-plugin-only | *simulated) without='\|components/library-set$|d' ;; esac
  sed "s|^imageRegistry:.*|${registry:+imageRegistry: $registry}|" "$here/overlay/site.yaml" >"$work/manifests/site.yaml"
  {
    sed -e "s|overlays/production$|overlays/$1|" -e "$without" "$here/overlay/kustomization.yaml"
    if [ -n "$name_prefix" ]; then
      echo images:
      for name in $images; do echo "  - {name: $name, newName: $name_prefix$name}"; done
    fi
  } >"$work/manifests/kustomization.yaml"
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
check_folder "$folder"
choose_library
[[ $image != vgpu-library:* ]] || fail "$image is a local image for make one-node: set LIBRARY_IMAGE to one in a registry"
original=$(pinned_library "$image" "$digest")
verify_library "$original"
library=$original
if [ -n "$copy_to" ] && ! library=$(copy_library "$original"); then
  [ -n "${LIBRARY_DIGEST:-}" ] || exit 1
  echo "release.sh: continuing without the copy, because LIBRARY_DIGEST is set: nodes must be able to pull $original" >&2
  library=$original
fi
accept_library "$library" "${prefix}vgpu-dra-plugin:$tag" "$original"
if [[ -z $digest && $image == "$(recorded image)" && $image != *@* ]]; then
  echo "release.sh: to give other checkouts this library, commit this line in deploy/library.lock:" >&2
  echo "digest=${original#*@}" >&2
fi
clear_folder "$folder"
mkdir "$work/manifests"
"$here/krew.sh" "$folder" "$plugin" "${version:-$tag}"
cp -r "$here/kustomize" "$work/manifests/vgpu"
"$here/set_version.sh" "$tag" "$work/manifests/vgpu"
"$here/set_docs_url.sh" "$work/manifests/vgpu"
# In the component, so that a user's own overlay gets the digest too.
sed -i -e "/version: alias3}/{n;s|$default_library|$library|;b}" -e "s|$default_library|$original|" \
  "$work/manifests/vgpu/components/library-set/"{kustomization,image-aliases}.yaml

for name in $images; do pack_image "${name#vgpu-}"; done
if [ -n "$name_prefix" ]; then
  echo "release.sh: skipping the chart, which needs an IMAGE_PREFIX that ends in /" >&2
else
  pack_chart "$folder" "$version" "$tag" "$library" "$registry"
fi
for overlay in ${OVERLAYS:-$(ls "$here/kustomize/overlays")}; do
  write_overlay "$overlay"
  "$here/render.sh" "$work/manifests" >"$folder/install-$overlay.yaml"
done
write_overlay production
tar -czf "$folder/manifests.tar.gz" -C "$work/manifests" .
finish_folder "$folder" "$plugin"
