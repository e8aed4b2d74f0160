"""The paths below the MPS root that dra-plugin, device-plugin and the container `mps` share.

A daemon's directory has the name of its extended resource, or `dra/<claim UID>-<number>`. dra-plugin creates a claim's directory
with the plan in it, and withdraws the plan by deleting that file. Only `mps` removes the directory, after it has stopped the
daemon and restored the compute mode. So dra-plugin cannot miss a daemon that is just starting.

Source: k8s-device-plugin, cmd/mps-control-daemon/mps/root.go, for the paths of a resource.
"""

from pathlib import Path, PurePath, PurePosixPath

from vgpu_state.ids import ClaimUid

ROOT = PurePosixPath("/mps")
"""Where our containers and the clients have the host's MPS root, or their part of it, mounted."""
ENV_PIPES = "CUDA_MPS_PIPE_DIRECTORY"
DEFAULT_PIPES = PurePosixPath("/tmp/nvidia-mps")
"""The pipe directory of a client without that variable, as after a login. Source: NVIDIA's MPS guide, "Environment Variables"."""
SHARED_MEMORY = PurePosixPath("/dev/shm")
CLAIMS = "dra"
SUPERVISOR_LOCK = ".supervisor.lock"
"""Every release of `mps` holds this lock while it runs."""
CLAIMS_LOCK = ".claims.lock"
"""A release of `mps` that runs the daemons of claims holds this lock too, and takes it first."""


def claim_daemon(claim: ClaimUid, number: int) -> str:
    """The name of a claim's daemon. `number` is its position in the claim's record."""
    return f"{CLAIMS}/{claim}-{number}"


def claim_daemons(root: Path) -> list[str]:
    """The names of the claims' daemons that are planned, or not yet removed."""
    return sorted(str(directory.relative_to(root)) for directory in root.glob(f"{CLAIMS}/[!.]*"))


def claim_of(daemon: str) -> ClaimUid | None:
    """Returns the claim that a daemon belongs to. None for the daemon of an extended resource."""
    directory, _, name = daemon.partition("/")
    return ClaimUid(name.rpartition("-")[0]) if directory == CLAIMS else None


def plans[P: PurePath](root: P) -> P:
    """The file in which device-plugin lists the daemons that should run."""
    return root / "daemons.json"


def record[P: PurePath](root: P, resource: str) -> P:
    """The file with the plan that a daemon last applied. It exists while its GPUs may be in exclusive mode."""
    return root / resource / "daemon.json"


def pipes[P: PurePath](root: P, resource: str) -> P:
    """The directory in which clients find a daemon. Containers may write here."""
    return root / resource / "pipe"


def marker[P: PurePath](root: P, resource: str) -> P:
    """The file that exists from a daemon's first answer with the planned limits until it stops."""
    return root / resource / ".started"


def claim_plan[P: PurePath](root: P, daemon: str) -> P:
    return root / daemon / "plan.json"


def claim_error[P: PurePath](root: P, daemon: str) -> P:
    """The file with the reason why the last attempt to start or stop a claim's daemon failed."""
    return root / daemon / "error"


def claim_shared_memory[P: PurePath](root: P, daemon: str) -> P:
    """The /dev/shm of a claim's daemon and its clients."""
    return root / daemon / "shm"
