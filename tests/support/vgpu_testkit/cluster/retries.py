"""Creates objects as a controller does: it retries after the transient errors of ResourceQuotas."""

import re

from vgpu_simulator.cluster.api import Api, ApiError, Object
from vgpu_simulator.polling import wait_until

# The API server reads quotas from a cache, which can lack their first status or the webhook's latest update.
_TRANSIENT = re.compile("status unknown for quota|Operation cannot be fulfilled on resourcequotas")


def create_retrying(api: Api, path: str, document: Object) -> Object:
    """The created object.

    Raises:
        ApiError: it was rejected.
        NotSettled: the transient errors last for a minute.
    """
    created: Object = {}

    def attempt() -> bool:
        try:
            created.update(api.create(path, document))
        except ApiError as error:
            if not _TRANSIENT.search(str(error)):
                raise
        return bool(created)

    wait_until(attempt, "admission decides")
    return created
