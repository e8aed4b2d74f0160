#!/bin/bash
# Builds what docs/operate/one-node.md installs, into a folder. `make one-node` checks the tools and builds the plugin first.
#
#   one_node.sh FOLDER IMAGE_TAG PLUGIN VERSION [DOCKER_BUILD_OPTION...]
#
#   vgpu-images.tar.gz    the images of the recommended installation, in one archive because they share most layers
#   vgpu-library.tar.gz   the enforcement library's image, if no registry has it
#   vgpu-<version>.tgz    the Helm chart
#   kubectl-vgpu
#   SHA256SUMS
#
# LIBRARY_IMAGE, LIBRARY_DIGEST and LIBRARY_VERIFY are as for release.sh.
set -euo pipefail
folder=$1 tag=$2 plugin=$3 version=$4
shift 4
here=$(cd "$(dirname "$0")" && pwd)
names=(vgpu-{dra-plugin,kubectl,monitor,nri-plugin,registry,webhook})
. "$here/library_image.sh"
. "$here/dist.sh"

# Succeeds if Docker has the image, and a node could not pull it. Upstream's image never counts, because it is verified by digest.
is_local() { # IMAGE
  local digests
  [[ $1 != *@* && ${1%:*} != "${default_library%:*}" ]] || return 1
  digests=$(docker image inspect --format '{{len .RepoDigests}}' "$1" 2>/dev/null) || return 1
  # Docker's containerd store also lists a digest for an image that was never pushed.
  [[ $digests == 0 || $1 == vgpu-library:* ]] || ! registry_digest "$1" >/dev/null 2>&1
}

save() { docker save "$@" | gzip --fast --no-name; } # IMAGE...

check_folder "$folder"
choose_library
if [ -z "$digest" ] && is_local "$image"; then
  # The tag comes from the content, so that another build replaces the pod, and a rollback finds the previous image.
  id=$(docker image inspect --format '{{.Id}}' "$image")
  library=vgpu-library:${id:7:12}
  docker tag "$image" "$library"
elif [[ $image == vgpu-library:* ]]; then
  fail "Docker does not have $image: run \`docker load --input $folder/vgpu-library.tar.gz\`, or set LIBRARY_IMAGE"
else
  library=$(pinned_library "$image" "$digest")
  verify_library "$library"
fi
ONLY_IMAGES=${names[*]} "$here/images.sh" "" "$tag" "$@"
accept_library "$library" "vgpu-dra-plugin:$tag"

clear_folder "$folder"
save "${names[@]/%/:$tag}" >"$folder/vgpu-images.tar.gz"
[[ $library == *@* ]] || save "$library" >"$folder/vgpu-library.tar.gz"
pack_chart "$folder" "$version" "$tag" "$library"
finish_folder "$folder" "$plugin"
