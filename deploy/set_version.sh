#!/bin/bash
# Writes a version into the image tags and the chart below some paths: set_version.sh VERSION PATH...
set -euo pipefail
version=$1
shift
images=$("$(dirname "$0")/images.sh" | paste -sd '|')
find "$@" -type f -name '*.y*ml' -exec sed -i -E "s/(($images):)[0-9]+\.[0-9]+\.[0-9][A-Za-z0-9._-]*/\1$version/" {} +
find "$@" -name Chart.yaml -exec sed -i -E "s/^(version|appVersion): .*/\1: $version/" {} +
