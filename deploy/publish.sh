#!/bin/bash
# Pushes a release to a registry: the images for each architecture, then the chart that release.sh has packaged.
#
#   publish.sh FOLDER REGISTRY TAG ARCHITECTURES [DOCKER_BUILD_OPTION...]
#
# Each architecture is built separately, because Docker's classic image store cannot hold a multi-platform image.
set -euo pipefail
folder=$1 registry=$2 tag=$3
read -ra architectures <<<"$4"
shift 4
here=$(dirname "$0")

push_failed() {
  echo "publish.sh: cannot push $1: check that the repository exists and that you are logged in (docker login), then retry" >&2
  exit 1
}

for architecture in "${architectures[@]}"; do
  "$here/images.sh" "$registry/" "$tag-$architecture" --platform "linux/$architecture" "$@"
done
for name in $("$here/images.sh"); do
  image=$registry/$name:$tag
  parts=("${architectures[@]/#/$image-}")
  for part in "${parts[@]}"; do docker push --quiet "$part" || push_failed "$part"; done
  docker buildx imagetools create --progress quiet --tag "$image" "${parts[@]}" || push_failed "$image"
done

# Last, so that no published chart refers to a missing image. Docker uses plain HTTP on loopback too.
plain_http=false
[[ ! $registry =~ ^(localhost|127\.[0-9.]+)([:/]|$) ]] || plain_http=true
"$(bash "$here/install_helm.sh")" push --plain-http=$plain_http "$folder"/vgpu-*.tgz "oci://$registry" || push_failed "the chart"
echo "Published $tag for ${architectures[*]}. The chart is oci://$registry/vgpu, and the manifests and kubectl plugin are in $folder."
