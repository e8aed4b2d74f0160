"""The gRPC call that is being served: which process calls, and which operation the call belongs to."""

import secrets
from contextvars import ContextVar
from dataclasses import dataclass

OP_ID_METADATA = "op-id"


@dataclass(frozen=True, slots=True, kw_only=True)
class Peer:
    """The client process, as the kernel reports it (SO_PEERCRED). `pid` is 0 outside our PID namespace."""

    pid: int
    uid: int
    gid: int


peer: ContextVar[Peer] = ContextVar("peer")
tenant: ContextVar[str] = ContextVar("tenant", default="")  # the name of the listening socket, which several may share
op_id: ContextVar[str] = ContextVar("op_id", default="")


def new_op_id() -> str:
    """8 random hex digits. All log lines of one operation carry them, in every process that takes part."""
    return secrets.token_hex(4)
