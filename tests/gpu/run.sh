#!/bin/sh
# Runs a packed suite, in which this file is `run`. It needs root, but no network, make or installed Python 3.14.
#   run [PART...] [OPTION OF PYTEST...]    the parts are memory, programs, node, cores and hardware_check; default: all
#   run speed [OPTION...]                  benchmarks/gpu_speed.py
set -eu
umask 022
suite=$(dirname "$(realpath "$0")")
unset PYTHONHOME PYTHONPATH PYTHONDONTWRITEBYTECODE
cd "$suite/checkout"
if [ "${1:-}" = speed ]; then
  shift
  PYTHONPATH=tests/support exec "$suite/python/bin/python" benchmarks/gpu_speed.py "$@"
fi

modules=
while [ $# -gt 0 ] && [ "${1#-}" = "$1" ]; do
  [ -e "tests/gpu/test_$1.py" ] || { echo "run: there is no part $1; the first lines of $0 list them" >&2 && exit 2; }
  modules="$modules tests/gpu/test_$1.py"
  shift
done
# That plugin would report a failure as left out if the test has tried to import a library that is not packed.
# shellcheck disable=SC2086
exec "$suite/python/bin/python" -m pytest -p no:vgpu_testkit.optional_libraries -v -rfEP ${modules:-tests/gpu} "$@"
