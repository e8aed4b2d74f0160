#!/bin/bash
# Links a release's copy of the plugin, the chart or the manifests to the manual: set_docs_url.sh FOLDER
#
# DOCS_URL is the public address of this version's source tree, which has the folder docs. Without it, nothing changes.
set -euo pipefail
[ -n "${DOCS_URL:-}" ] || exit 0
folder=$1 url=${DOCS_URL%/}

# None of these characters needs an escape in sed, YAML, Python or a template's printf.
if [[ ! $url =~ ^https?://[A-Za-z0-9._~:/@+-]*[A-Za-z0-9]$ ]]; then
  echo "set_docs_url.sh: DOCS_URL ${DOCS_URL@Q} is invalid: use an address without a query or escapes, such as" \
    "https://github.com/OWNER/NAME/blob/TAG" >&2
  exit 1
fi

edit() { find "$folder" -type f -name "$1" -exec sed -i -E "$2" {} +; } # FILE_PATTERN SCRIPT

edit links.py "s|^DOCS_URL = \"\"|DOCS_URL = \"$url\"|"
edit '*.yaml' "s|^( +)runbook: (docs/.*)|&\n\1runbook_url: $url/\2|"
edit Chart.yaml "/^description:/a home: $url/README.md"
for messages in NOTES.txt README.md '*.tpl'; do
  edit "$messages" "s#(^|[^/])(docs/[a-z0-9/.-]+\.md)#\1$url/\2#g"
done
