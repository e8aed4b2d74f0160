"""The label for generated objects that are of no use without their owner. See docs/operate/backup.md."""

from collections.abc import Mapping
from typing import Final

# Source: Velero pkg/apis/velero/v1/labels_annotations.go.
EXCLUDED: Final[Mapping[str, str]] = {"velero.io/exclude-from-backup": "true"}
