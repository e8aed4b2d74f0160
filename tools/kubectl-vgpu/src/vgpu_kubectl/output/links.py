"""Turns the links in messages into URLs, for readers who have no checkout."""

from vgpu_kubectl.markup import Link, Markup, pieces_of

DOCS_URL = ""
"""The public address of this version's source tree. deploy/set_docs_url.sh writes it into a release's copy of this file."""


def with_urls(text: str) -> str:
    """Returns the text with a URL in place of each link, if the address is known. It is idempotent."""
    if not DOCS_URL:
        return text
    return Markup(*(f"{DOCS_URL}/{piece}" if isinstance(piece, Link) else piece for piece in pieces_of(text)))
