#!/bin/bash
# Runs a command in a copy of the checkout, in the container of .github/workflows/ci.yml: run.sh .ci/run render.
# Needs root on Debian 12, Go, micromamba and `make image-archives`. Start it with cgroup_v2.sh to get the runner's cgroups.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/images/engine.sh

home=/github/home workspace=/__w/vgpu/vgpu
runner_uid=1001

build_image() {
  docker image inspect debian:12-slim >/dev/null 2>&1 || docker load --quiet --input build/images/images.tar >/dev/null
  docker build --quiet --network host --tag vgpu-runner --file tests/runner/Dockerfile /etc/ssl/certs >/dev/null
}

# The copy has the uncommitted changes. The images are copied to save time.
copy_checkout() { # FOLDER
  git clone --quiet --no-hardlinks --no-checkout . "$1"
  { git ls-files -z --cached --others --exclude-standard && printf '%s\0' build/images/{BUILT,images.tar}; } |
    tar -c --null --ignore-failed-read -T - | tar -x -C "$1"
  git -C "$1" reset --quiet
}

# What the workflow gets from its image, its actions and its cache. An engine's data belongs to that engine.
# Nothing goes below /usr, where the overlay of the image tests would hide it.
add_programs() {
  local cache
  options+=(--volume "$(go env GOROOT):/opt/go:ro" --volume "$(command -v micromamba):/opt/bin/micromamba:ro")
  options+=(--volume "$(go env GOMODCACHE):/go/pkg/mod" --volume "$(go env GOCACHE):$home/.cache/go-build")
  for cache in "$(cache_folder .)"/vgpu-*; do
    [[ ${cache##*/} == vgpu-docker* ]] || options+=(--volume "$cache:$home/.cache/${cache##*/}")
  done
}

[ $# -gt 0 ] || fail "say which command to run in the container"
[ -e build/images/BUILT ] || fail "the images are missing: run make image-archives"
for program in go micromamba; do command -v $program >/dev/null || fail "$program is required in PATH"; done
read -ra options < <(sed -n 's/^ *options: //p' .github/workflows/ci.yml)
add_programs

start_engine vgpu-docker-runner
scratch=$(mktemp -d)
trap 'stop_engine; rm -rf "$scratch"' EXIT
build_image
copy_checkout "$scratch/workspace"
mkdir "$scratch/home"
chown $runner_uid "$scratch"/{home,workspace}
docker run --rm "${options[@]}" --volume "$scratch/home:$home" --volume "$scratch/workspace:$workspace" --workdir $workspace \
  --network host --env HOME=$home --env CI=true --env GITHUB_ACTIONS=true vgpu-runner \
  sh -ec 'git config --global --add safe.directory "$PWD"; exec bash tests/runner/cgroup_v2.sh "$@"' - "$@"
