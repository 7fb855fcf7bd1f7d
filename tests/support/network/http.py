"""Plain HTTP requests: redirects aren't followed, and paths aren't normalised."""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import threading
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from http.server import HTTPServer
from typing import Any

from tests.support.deadlines import patience_s

OUR_FORM = {"Sec-Fetch-Site": "same-origin", "Content-Type": "application/x-www-form-urlencoded"}
"""The headers of a form that one of zkdash's own pages sends."""

NUMBER = re.compile(r'<data value="[^"]*">([^<]*)</data>')


@dataclass(frozen=True)
class Answer:
    """What a server answered. `headers` have lower-case names."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def text(self) -> str:
        """Return the text of the response. Numbers are without the `<data>` that lets the browser localise them."""
        return NUMBER.sub(r"\1", self.body.decode())

    def json(self) -> Any:
        return json.loads(self.body)


def request(
    port: int,
    method: str,
    path: str,
    *,
    headers: Mapping[str, str] | None = None,
    body: bytes | None = None,
) -> Answer:
    """Send a request to 127.0.0.1:`port`. `path` isn't encoded or normalised."""
    link = http.client.HTTPConnection("127.0.0.1", port, timeout=patience_s())
    try:
        link.putrequest(method, path, skip_host="Host" in (headers or {}), skip_accept_encoding=True)
        for name, value in (headers or {}).items():
            link.putheader(name, value)
        if body is not None:
            link.putheader("Content-Length", str(len(body)))
        link.endheaders(body)
        reply = link.getresponse()
        return Answer(reply.status, {name.lower(): value for name, value in reply.getheaders()}, reply.read())
    finally:
        link.close()


@contextlib.contextmanager
def serving(server: HTTPServer) -> Iterator[None]:
    """Run a server in a thread, and close it at the end."""
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
    thread.start()
    try:
        yield
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
