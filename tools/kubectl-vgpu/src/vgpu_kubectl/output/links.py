"""Turns the manual's paths in messages into URLs, for readers who have no checkout."""

import re

DOCS_URL = ""
"""The public address of this version's source tree. deploy/set_docs_url.sh writes it into a release's copy of this file."""

_BEFORE_PAGE = re.compile(r"(?<![^\s(])(?=docs/(?:dev|migrate|operate|reference|use)/[\w.-]+\.md)")


def with_urls(text: str) -> str:
    """Returns the text with a URL in place of each page's path, if the address is known. It is idempotent."""
    return _BEFORE_PAGE.sub(f"{DOCS_URL}/", text) if DOCS_URL else text
