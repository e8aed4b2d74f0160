"""Prints the uncompressed size of each image that `make image-archives` has built."""

import json
import sys
import tarfile
from pathlib import Path

ARCHIVE = "build/images/images.tar"


def main() -> None:
    images = read_layers(Path(__file__).parents[1])
    print("| Image | MB |\n|---|---|")
    for name, layers in sorted(images.items()):
        print(f"| {name} | {sum(layers.values()) / 1e6:.0f} |")


def read_layers(checkout: Path) -> dict[str, dict[str, int]]:
    """Returns the bytes of each layer of the checkout's images, by image name and layer. Exits if they are not built."""
    try:
        with tarfile.open(checkout / ARCHIVE) as archive:
            sizes = {member.name: member.size for member in archive}
            manifest = archive.extractfile("manifest.json")
            assert manifest is not None
            images = json.load(manifest)
    except OSError as error:
        sys.exit(f"cannot read {checkout / ARCHIVE}: {error.strerror}; run `make image-archives` and this script as root")
    return {name: {layer: sizes[layer] for layer in image["Layers"]} for image in images for name in image["RepoTags"]}


if __name__ == "__main__":
    main()
