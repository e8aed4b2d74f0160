#!/bin/sh
# Checks what `make demo` and `make test` need of the machine. Prints one line for the first missing requirement, and how to get it.
# Usage: check_requirements.sh compiler | git | python PROGRAM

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
  # The stand-in for the enforcement library looks up symbols of this version.
  glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null)
  case $glibc in
    "" | "glibc 2."[0-2][0-9] | "glibc 2.3"[0-3]) fail "glibc 2.34 or newer is required (found: ${glibc:-none}): $container" ;;
  esac
  has gcc || missing gcc "gcc libc6-dev" "gcc glibc-static"
  [ -f "$(gcc -print-file-name=libc.a)" ] || missing "The static C library" libc6-dev glibc-static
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
  has "$1" || fail "Python 3.11 or newer is required ($1 is not found): $advice"
  found=$("$1" -c '
import sys
version = "%d.%d" % sys.version_info[:2]
if sys.version_info < (3, 11):
    print("old " + version)
else:
    from importlib.util import find_spec
    print("ok" if find_spec("venv") and find_spec("ensurepip") else "no-venv " + version)' 2>/dev/null)
  case $found in
    ok) ;;
    no-venv*) missing "Python's venv module" "python${found#* }-venv" "python${found#* }-libs" ;;
    old*) fail "Python 3.11 or newer is required ($1 is ${found#* }): $advice" ;;
    *) fail "Python 3.11 or newer is required ($1 does not start): $advice" ;;
  esac
}

"check_$1" "${2:-}"
