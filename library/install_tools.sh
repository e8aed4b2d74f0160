#!/bin/sh
# install_tools.sh PYTHON LOCK FOLDER: installs the wheels of a lock file into a folder, unless it exists.
set -eu
python=$1 lock=$2 folder=$3
mkdir -p "$(dirname "$folder")"
exec 9>"$folder.lock"
flock 9
[ ! -d "$folder" ] || exit 0

echo "Installing the tools of library/$lock into $folder"
rm -rf "$folder.new"
# A distribution's Python may have pip only in a virtual environment.
"$python" -m venv "$folder.new"
"$folder.new/bin/pip" install --quiet --disable-pip-version-check --no-compile --require-hashes --no-deps \
  --target "$folder.new/tools" -r "$lock"
mv "$folder.new/tools" "$folder"
rm -rf "$folder.new"
