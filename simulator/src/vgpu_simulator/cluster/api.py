"""A plain client of a Kubernetes API server for tests: objects are parsed JSON, and calls block.

Knows URLs and errors. Our services use another client.
"""

import http.client
import json
import select
import ssl
import time
import weakref
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, suppress
from typing import Any

Object = dict[str, Any]

_CALL_S = 30.0
_POLL_S = 0.2


class ApiError(Exception):
    """Raised when the API server says no; carries its status code and its reason, as "NotFound"."""

    def __init__(self, status: int, answer: str) -> None:
        try:
            said = json.loads(answer)
        except json.JSONDecodeError:
            said = {}
        super().__init__(f"{status}: {said.get('message', answer.strip())}")
        self.status = status
        self.reason: str = said.get("reason", "")
        self.details: Object = said.get("details", {})


class Api:
    """Calls to one API server on 127.0.0.1, from any thread. Connections are reused: a handshake costs more than a poll."""

    def __init__(self, port: int, *, authority: str, certificate: str, key: str) -> None:
        self._port = port
        self._context = ssl.create_default_context(cafile=authority)
        self._context.load_cert_chain(certificate, key)
        self._idle: list[http.client.HTTPSConnection] = []
        weakref.finalize(self, _close_all, self._idle)

    def call(self, method: str, path: str, body: object = None, *, content_type: str = "application/json") -> str:
        """The text of the answer.

        Raises:
            ApiError: the answer is not 2xx.
            OSError, http.client.HTTPException: there is no answer.
        """
        connection = self._take_connection()
        try:
            headers = {"Content-Type": content_type, "Accept": "application/json"}
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)
        if not 200 <= response.status < 300:
            raise ApiError(response.status, text)
        return text

    def get(self, path: str) -> Object:
        """Reads one object, or a list of objects."""
        found: Object = json.loads(self.call("GET", path))
        return found

    def create(self, path: str, value: Object) -> Object:
        """Creates an object in the collection at `path`."""
        made: Object = json.loads(self.call("POST", path, value))
        return made

    def patch(self, path: str, value: Object) -> Object:
        """Merges `value` into the object at `path`."""
        changed: Object = json.loads(self.call("PATCH", path, value, content_type="application/merge-patch+json"))
        return changed

    def delete(self, path: str, *, grace_s: int | None = None) -> None:
        """Deletes the object at `path`; nothing where it is gone."""
        query = "" if grace_s is None else f"?gracePeriodSeconds={grace_s}"
        try:
            self.call("DELETE", path + query)
        except ApiError as error:
            if error.status != http.HTTPStatus.NOT_FOUND:
                raise

    def exists(self, path: str) -> bool:
        """Whether there is an object at `path`."""
        try:
            self.call("GET", path)
        except ApiError as error:
            if error.status == http.HTTPStatus.NOT_FOUND:
                return False
            raise
        return True

    def log(self, namespace: str, pod: str, *, container: str | None = None) -> str:
        """What a container of a pod wrote, through kubelet."""
        query = f"?container={container}" if container else ""
        return self.call("GET", f"/api/v1/namespaces/{namespace}/pods/{pod}/log{query}")

    def wait_for(self, path: str, holds: Callable[[Object], bool], *, timeout_s: float = 30.0) -> Object:
        """The object at `path`, once that holds of it.

        Raises:
            TimeoutError: it did not within `timeout_s`; with the object's status.
        """
        deadline = time.monotonic() + timeout_s
        while True:
            found: Object = {}
            try:
                found = self.get(path)
            except ApiError as error:
                if error.status != http.HTTPStatus.NOT_FOUND:
                    raise
            if found and holds(found):
                return found
            if time.monotonic() > deadline:
                raise TimeoutError(f"{path} is not as expected after {timeout_s:g} s: {json.dumps(found.get('status'))}")
            time.sleep(_POLL_S)

    def watch(self, path: str, *, since: str, timeout_s: float = _CALL_S) -> Generator[Object]:
        """The watch events of the collection at `path` after the resource version `since`. Reconnects when a watch expires.

        Raises:
            ApiError: the API server rejects the watch, or no longer has that version.
            TimeoutError: there was no event within `timeout_s`.
        """
        while True:
            with closing(
                http.client.HTTPSConnection("127.0.0.1", self._port, context=self._context, timeout=timeout_s)
            ) as stream:
                stream.request("GET", f"{path}?watch=true&resourceVersion={since}")
                response = stream.getresponse()
                if response.status != http.HTTPStatus.OK:
                    raise ApiError(response.status, response.read().decode())
                for event in map(json.loads, response):
                    if event["type"] == "ERROR":
                        raise ApiError(event["object"]["code"], json.dumps(event["object"]))
                    since = event["object"]["metadata"]["resourceVersion"]
                    yield event

    def events(self, namespace: str) -> Iterator[str]:
        """The events of a namespace as lines, the oldest first."""
        for event in self.get(f"/api/v1/namespaces/{namespace}/events")["items"]:
            about = event["involvedObject"]
            # Some of Kubernetes' own are about nothing that has a name.
            yield f"{about.get('kind')}/{about.get('name')} {event.get('reason')}: {event.get('message')}"

    def _take_connection(self) -> http.client.HTTPSConnection:
        with suppress(IndexError):
            connection = self._idle.pop()
            if connection.sock is not None and select.select([connection.sock], [], [], 0)[0]:
                connection.close()  # the server has closed it; the next request reconnects
            return connection
        return http.client.HTTPSConnection("127.0.0.1", self._port, context=self._context, timeout=_CALL_S)


def _close_all(connections: list[http.client.HTTPSConnection]) -> None:
    for connection in connections:
        connection.close()
