"""Decides whether a claim is lazy (with NRI) or eager (without). It is lazy if nri-plugin is available or reconnects in time.

On a node that requires NRI (--require-nri), no claim is eager: it is rejected, and kubelet retries.
"""

from collections.abc import Callable

from vgpu_dra.peers.nri_lease import NriLease
from vgpu_state.claims import EagerReason
from vgpu_state.errors import PreconditionFailed

RECONNECT_S = 5.0
# When a node starts, nri-plugin and the runtime may start seconds later. Less than the 26 s that looking up a claim may take, so
# that there is time left to look up the claim's pods.
FIRST_SESSION_S = 25.0


class ModeChooser:
    """Chooses lazy or eager preparation for each new claim. There is one per process. `clock` returns seconds."""

    def __init__(self, lease: NriLease, *, is_nri_supported: bool, is_nri_required: bool, clock: Callable[[], float]) -> None:
        self._lease = lease
        self._is_nri_required = is_nri_required
        self._is_nri_supported = is_nri_supported
        self._clock = clock
        self._serving_since_s = clock()

    def begin(self) -> None:
        """Notes that dra-plugin serves from now on, so that nri-plugin can connect."""
        self._serving_since_s = self._clock()

    async def choose(self) -> EagerReason | None:
        """Returns None for a lazy claim, or the reason why it is eager. It first waits up to `FIRST_SESSION_S` for nri-plugin.

        Raises:
            PreconditionFailed: the claim would be eager, and this node requires NRI.
        """
        if self._is_nri_required:
            await self._check_alive()
            return None
        wait_s = nri_wait_s(serving_for_s=self._clock() - self._serving_since_s, has_ever_lived=self._lease.has_ever_lived)
        is_alive = self._is_nri_supported and await self._lease.wait_alive(wait_s)
        return eager_reason(is_nri_supported=self._is_nri_supported, is_alive=is_alive, has_ever_lived=self._lease.has_ever_lived)

    async def _check_alive(self) -> None:
        # Wait as long as one call from kubelet allows, because after an error kubelet retries only after a minute or more.
        if not await self._lease.wait_alive(FIRST_SESSION_S):
            raise PreconditionFailed(
                "nri-plugin has no session with the container runtime, and this node requires NRI to prepare GPU shares; the pod "
                "starts when nri-plugin reconnects; if that takes minutes, ask a cluster administrator to check nri-plugin's "
                "/readyz"
            )


def nri_wait_s(*, serving_for_s: float, has_ever_lived: bool) -> float:
    """Returns how long Prepare waits for nri-plugin. The wait is longer right after startup, until it has connected once."""
    if has_ever_lived:
        return RECONNECT_S
    return max(RECONNECT_S, FIRST_SESSION_S - serving_for_s)


def eager_reason(*, is_nri_supported: bool, is_alive: bool, has_ever_lived: bool) -> EagerReason | None:
    """Returns why the claim is eager, or None if it is lazy. `is_alive` is whether nri-plugin is available after the wait."""
    if not is_nri_supported:
        return EagerReason.NRI_DISABLED
    if is_alive:
        return None
    return EagerReason.NRI_LOST if has_ever_lived else EagerReason.NRI_ABSENT
