#!/bin/sh
# Installs a lock file's packages for the architecture of the image that is being built: pip_install.sh FOLDER LOCK
# It runs on the builder's architecture, so a release needs no emulation. Docker sets BUILDARCH and TARGETARCH.
set -eu
# Not PIP_NO_COMPILE=1, with which pip does compile.
set -- --no-compile --target "$1" --requirement "$2"
if [ "$TARGETARCH" != "$BUILDARCH" ]; then
  case $TARGETARCH in
    amd64) machine=x86_64 ;;
    arm64) machine=aarch64 ;;
    *) echo "cannot build images for $TARGETARCH on $BUILDARCH: use amd64 or arm64" >&2 && exit 1 ;;
  esac
  set -- "$@" --only-binary :all: --platform "manylinux2014_$machine"
  for glibc in $(seq 17 28); do set -- "$@" --platform "manylinux_2_${glibc}_$machine"; done
fi
exec pip install "$@"
