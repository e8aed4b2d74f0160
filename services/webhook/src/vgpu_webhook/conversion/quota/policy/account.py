"""Whether one more pod fits into the ResourceQuotas of its namespace. Pure."""

from collections import Counter
from collections.abc import Iterator, Mapping

from vgpu_webhook.conversion.quota.policy.charges import Charges, format_amount


class Account:
    """The usage of a namespace's quotas. `stored` has the charges of the existing pods, by name.

    Only one pod of a name can exist, so the largest counts. A retry is therefore not rejected because of the first attempt.
    """

    def __init__(self, hard: Mapping[tuple[str, str], int], stored: Mapping[str, Charges]) -> None:
        self._hard = hard
        self._pods = dict(stored)
        self._stored: Charges = sum(stored.values(), Counter())
        self._reserved: Charges = Counter()

    def reserve(self, pod: str, charges: Charges) -> None:
        """Counts a pod that was admitted but may not be stored yet."""
        self._reserved += self._more(pod, charges)
        self._pods[pod] = charges | self._pods.get(pod, Counter())

    def explain_excess(self, pod: str, charges: Charges) -> Iterator[str]:
        """An error for each limit that the pod would exceed. It starts like Kubernetes' own, which tools recognize."""
        for limit, more in sorted(self._more(pod, charges).items()):
            (quota, key), reserved = limit, self._reserved[limit]
            used = self._stored[limit] + reserved
            if used + more > self._hard[limit]:
                parts = {"requested": charges[limit], "used": used, "limited": self._hard[limit]}
                amounts = ", ".join(f"{word}: {key}={format_amount(key, amount)}" for word, amount in parts.items())
                pending = f" ({format_amount(key, reserved)} is reserved for pods that were just submitted)" if reserved else ""
                yield f"exceeded quota: {quota}, {amounts}{pending}"

    def _more(self, pod: str, charges: Charges) -> Charges:
        return charges - self._pods.get(pod, Counter())
