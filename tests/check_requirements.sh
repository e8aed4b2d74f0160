#!/bin/sh
# Checks what the demo, the tests and the builds need of the machine. Prints one line for the first missing requirement, and how to get it.
# Usage: check_requirements.sh compiler | docker | git | python PROGRAM

fail() {
  echo "$*" >&2
  exit 1
}

missing() { # WHAT DEBIAN_PACKAGES FEDORA_PACKAGES
  fail "$1 is required: run \`apt install $2\` on Debian and Ubuntu, or \`dnf install $3\` on Fedora and RHEL"
}

has() { command -v "$1" >/dev/null; }

check_compiler() {
  container="run this in a container or virtual machine with Debian 12, Ubuntu 22.04, RHEL 9 or newer"
  [ "$(uname -s)" = Linux ] || fail "Linux is required: $container"
  # From this version on, libc has dlopen and the threads, which the simulated driver assumes.
  glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null)
  case $glibc in
    "" | "glibc 2."[0-2][0-9] | "glibc 2.3"[0-3]) fail "glibc 2.34 or newer is required (found: ${glibc:-none}): $container" ;;
  esac
  advice="install it with your package manager or conda, and put it first in PATH as gcc"
  has gcc || fail "GCC 16 or newer is required (gcc is not found): $advice"
  found=$(gcc -dumpversion)
  [ "${found%%.*}" -ge 16 ] 2>/dev/null || fail "GCC 16 or newer is required (gcc is $found): $advice"
  [ -f "$(gcc -print-file-name=libc.a)" ] || missing "The static C library" libc6-dev glibc-static
}

# Docker, and the programs that pack its images. Before version 25, it wrote no OCI archives.
check_docker() {
  [ "$(uname -s)" = Linux ] || fail "Linux is required: run this in a virtual machine, or on the node"
  for program in bash gzip tar; do has $program || missing $program $program $program; done
  has find || missing find findutils findutils
  advice="see https://docs.docker.com/engine/install/, or build on another machine. podman and nerdctl cannot replace it"
  has docker || fail "Docker 25 or newer is required (docker is not found): $advice"
  found=$(docker version --format '{{.Server.Version}}') ||
    fail "The Docker Engine is not reachable: start it, or run \`sudo usermod -aG docker \$USER\` and log in again"
  case ${found#v} in
    "" | [0-9].* | 1[0-9].* | 2[0-4].*) fail "Docker 25 or newer is required (found: ${found:-no version}): $advice" ;;
  esac
  docker buildx version >/dev/null 2>&1 ||
    fail "Docker's buildx is required: install the package docker-buildx, or docker-buildx-plugin from Docker's repository"
}

check_git() {
  has git || missing git git git
  git rev-parse --git-dir >/dev/null 2>&1 ||
    fail "A Git checkout that you own is required, because tests list the tracked files: run \`git clone\` as this user"
  [ "$(git rev-parse --is-shallow-repository)" = false ] ||
    fail "The full Git history is required, because tests run the last release: run \`git fetch --unshallow\`"
}

check_python() { # PROGRAM
  advice="install one with your package manager, conda or uv, and add PYTHON=/path/to/python to the make command"
  has "$1" || fail "Python 3.14 or newer is required ($1 is not found): $advice"
  found=$("$1" -c '
import sys
version = "%d.%d" % sys.version_info[:2]
if sys.version_info < (3, 14):
    print("old " + version)
else:
    from importlib.util import find_spec
    print("ok" if find_spec("venv") and find_spec("ensurepip") else "no-venv " + version)' 2>/dev/null)
  case $found in
    ok) ;;
    no-venv*) missing "Python's venv module" "python${found#* }-venv" "python${found#* }-libs" ;;
    old*) fail "Python 3.14 or newer is required ($1 is ${found#* }): $advice" ;;
    *) fail "Python 3.14 or newer is required ($1 does not start): $advice" ;;
  esac
}

"check_$1" "${2:-}"
