#!/bin/bash
# Builds the images that the tests run, with a Docker Engine of its own, without Docker Hub. Needs root on Debian 12, and micromamba.
#
# It leaves them in one archive, build/images/images.tar, because they have layers in common: our images, under the names in
# deploy/kustomize/base, and debian:12-slim and python:3.14-slim for the containers of users.
# `ctr -n k8s.io images import FILE` makes them known to kubelet.
#
# A second call returns at once unless something has changed that the images are made from. So whoever needs the images calls
# this first.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/images/engine.sh
. tests/images/python.sh

images=build/images

# What the images are made from, and how, as one number.
digest() {
  find Makefile Dockerfile .dockerignore deploy/{images.sh,pip_install.sh,compile_*.py} library shared services simulator tools \
    tests/images/{build.sh,engine.sh,python.sh,python.Dockerfile} .python-version tests/support/packages.sh -type f \
    -not -path '*/__pycache__/*' -not -path '*.egg-info/*' -print0 | sort -z | xargs -0 sha256sum | sha256sum
}

make_debian() {
  local uri
  install_packages mmdebstrap
  uri=$(archive)
  # Without usr-is-merged, apt takes usrmerge, which needs all of Perl.
  mmdebstrap --quiet --mode=root --variant=apt --include=usr-is-merged --hook-dir=/usr/share/mmdebstrap/hooks/merged-usr \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/info/*' \
    --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*' \
    bookworm - "$uri" | docker import --change 'CMD ["bash"]' - debian:12-slim
}

make_python() {
  local context
  context=$(cache_folder vgpu-python)/$(cat .python-version tests/images/python.sh | cksum | cut -d ' ' -f 1)
  if [ ! -d "$context" ]; then
    rm -rf "$context.new"
    add_python "$context.new"
    strip "$context.new$PYTHON_PREFIX"/{bin/python3.??,lib/python3*/lib-dynload/*.so}
    mv "$context.new" "$context"
  fi
  cp /etc/ssl/certs/ca-certificates.crt "$context"
  docker build --quiet --network host --file tests/images/python.Dockerfile --tag python:3.14-slim "$context"
}

mkdir -p "$images"
exec 8>"$images/.lock"
flock 8
now=$(digest)
if [ "$(cat "$images/BUILT" 2>/dev/null)" != "$now" ]; then
  rm -f "$images"/BUILT "$images"/*.tar
  start_engine
  docker image inspect debian:12-slim >/dev/null 2>&1 || make_debian
  make_python
  make images BUILD_OPTIONS="--quiet --network host"
  docker save --output "$images/images.tar" $(make --silent --no-print-directory image-names) debian:12-slim python:3.14-slim
  docker image prune --force >/dev/null  # what earlier builds had under these names
  echo "$now" >"$images/BUILT"
fi
du -h "$images/images.tar"
