"""The options that are passed on to kubectl."""

import argparse
from collections.abc import Sequence

# Source: `kubectl options`. They bypass argparse, where they would make abbreviations such as --s and --u ambiguous.
# --request-timeout is accepted, but has no effect on requests through `kubectl proxy`.
_WITH_VALUE = (
    *("--as", "--as-group", "--as-uid", "--as-user-extra", "--user", "--username", "--password", "--token"),
    *("--cluster", "--server", "-s", "--proxy-url", "--tls-server-name", "--request-timeout", "--cache-dir", "--kuberc"),
    *("--certificate-authority", "--client-certificate", "--client-key"),
)
_SWITCHES = ("--insecure-skip-tls-verify", "--disable-compression", "--match-server-version")


def kubectl_flags(options: argparse.Namespace) -> list[str]:
    """Returns the flags that select the user's cluster and identity."""
    parsed = (f"--{name}={value}" for name in ("context", "kubeconfig") if (value := getattr(options, name)))
    return [*parsed, *options.global_flags]


def split_global_flags(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """Returns kubectl's global flags that the parser lacks, each joined with its value, and the other words."""
    flags, others, rest = [], [], list(words)
    while rest:
        word = rest.pop(0)
        if word in _WITH_VALUE and rest:
            flags.append(f"{word}={rest.pop(0)}")
        elif word not in _WITH_VALUE and word.partition("=")[0] in (*_WITH_VALUE, *_SWITCHES):
            flags.append(word)
        else:
            others.append(word)
    return flags, others
