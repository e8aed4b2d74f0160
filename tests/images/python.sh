# The Python of the images that stand in for Docker Hub's. Debian 12's own is too old. Source it after support/packages.sh.

PYTHON_PREFIX=/usr/local/python

# add_python ROOT [OPTIONS OF MICROMAMBA]: puts conda-forge's Python with pip into a root file system, as python and python3.
# It has a prefix of its own, because in /usr/local/lib its libraries would replace Debian's.
add_python() {
  local root=$1 version program
  version=$(cat "$(dirname "${BASH_SOURCE[0]}")/../../.python-version")
  command -v micromamba >/dev/null || fail "micromamba is required in PATH, to install Python from conda-forge"
  quietly "cannot install Python $version" micromamba create --quiet --yes --always-copy --no-pyc --override-channels \
    --channel conda-forge --prefix "$root$PYTHON_PREFIX" --relocate-prefix $PYTHON_PREFIX "${@:2}" "python=$version" pip
  # Each test node imports the image, so it lacks what no test uses.
  rm -rf "$root$PYTHON_PREFIX"/{conda-meta,include,man,share,*-conda-linux-gnu,bin/*-ld}
  rm -rf "$root$PYTHON_PREFIX"/lib/{*.a,*.o,icu,lib{icu,python,tcl,tk,sqlite}*,tcl*,tk*,itcl*,tdbc*}
  rm -rf "$root$PYTHON_PREFIX/lib/python$version"/{config-*,idlelib,tkinter,turtledemo}
  ln -sf /etc/ssl/certs/ca-certificates.crt "$root$PYTHON_PREFIX/ssl/cacert.pem"
  mkdir -p "$root/usr/local/bin"
  for program in python python3 pip; do ln -s "$PYTHON_PREFIX/bin/$program" "$root/usr/local/bin"; done
}
