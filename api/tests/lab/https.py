"""An HTTPS connection to one server. `clusters.client_tls` gives the TLS context for a kubeconfig."""

import contextlib
import http.client
import json
import ssl
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

# The code of a request that got no complete response. The server may or may not have acted on it.
NO_RESPONSE = 0
MERGE_PATCH = {"Content-Type": "application/merge-patch+json"}
NETWORK_ERRORS = (OSError, ValueError, http.client.HTTPException)


class Response(NamedTuple):
    code: int
    # A JSON object, or else the text. With NO_RESPONSE, a description of the error.
    body: Any


class Connection:
    """For one thread. It stays open between requests, opens again after a failure, and never repeats a request."""

    def __init__(self, address: str, tls: ssl.SSLContext, limit_s: float | None) -> None:
        """`address` is HOST:PORT. `limit_s` bounds each wait for the server, not a whole request."""
        self.https = http.client.HTTPSConnection(address, context=tls, timeout=limit_s)

    def open(self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> http.client.HTTPResponse:
        """Sends `body` as JSON, and returns the unread response. Raises one of NETWORK_ERRORS if there is none."""
        content = None if body is None else json.dumps(body).encode()
        self.https.request(method, path, content, {"Content-Type": "application/json", **(headers or {})})
        return self.https.getresponse()

    def request(self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> Response:
        try:
            response = self.open(method, path, body, headers)
            text = response.read().decode(errors="replace")
            return Response(response.status, json.loads(text) if text.startswith("{") else text)
        except NETWORK_ERRORS as error:
            self.close()
            return Response(NO_RESPONSE, repr(error))

    def stream(self, path: str) -> Iterator[Any]:
        """The JSON lines of a watch, until it ends for any reason. A refused watch has none."""
        with contextlib.suppress(*NETWORK_ERRORS), contextlib.closing(self):
            response = self.open("GET", path)
            if response.status == 200:
                yield from map(json.loads, response)

    def close(self) -> None:
        self.https.close()
