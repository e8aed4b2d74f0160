"""Limits how many finished calls an HTTP/2 connection remembers.

h2 keeps them to recognize late frames. Its default of 65,536 takes up to 13 MiB at each end of a long-lived connection.
"""

from h2.connection import H2Connection

_MAX_REMEMBERED = 1024


def limit() -> None:
    """Applies the limit to the connections that this process makes from now on. grpclib has no option for it."""
    H2Connection.MAX_CLOSED_STREAMS = _MAX_REMEMBERED
