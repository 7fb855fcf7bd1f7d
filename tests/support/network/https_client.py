"""An HTTPS client that keeps cookies. It sends paths and headers as they are written."""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Mapping
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path
from urllib.parse import urlencode, urljoin, urlsplit

from tests.support.deadlines import patience_s
from tests.support.network.http import Answer

REDIRECTS = (302, 303)


class HttpsClient:
    """A visitor of `origin`. `headers` are sent with every request, and a name may be repeated."""

    def __init__(self, origin: str, certificate: Path, headers: Iterable[tuple[str, str]] = ()) -> None:
        self.origin = origin
        self.context = ssl.create_default_context(cafile=certificate)
        self.headers = list(headers)
        self.cookies: dict[str, str] = {}

    def get(self, url: str) -> Answer:
        return self.send("GET", url)

    def post(self, url: str, form: Mapping[str, str]) -> Answer:
        headers = {"Origin": self.origin, "Content-Type": "application/x-www-form-urlencoded"}
        return self.send("POST", url, headers, urlencode(form).encode())

    def follow(self, answer: Answer) -> Answer:
        """Return the response at the end of the redirects that begin with this one."""
        for _ in range(10):
            if answer.status not in REDIRECTS:
                return answer
            answer = self.get(urljoin(self.origin, answer.headers["location"]))
        raise AssertionError(f"the redirects don't end: {answer.headers['location']}")

    def send(self, method: str, url: str, headers: Mapping[str, str] | None = None, body: bytes = b"") -> Answer:
        """Send a request to a path or a whole URL."""
        whole_url = self.origin + url if url.startswith("/") else url
        host = urlsplit(whole_url).netloc
        all_headers = [*self.headers, *(headers or {}).items(), ("Content-Length", str(len(body)))]
        if self.cookies:
            all_headers.append(("Cookie", self.cookie_header))

        with closing(HTTPSConnection(host, timeout=2 * patience_s(), context=self.context)) as link:
            link.putrequest(method, whole_url.removeprefix(f"https://{host}"))
            for name, value in all_headers:
                link.putheader(name, value)
            link.endheaders(body)
            reply = link.getresponse()
            for line in reply.headers.get_all("Set-Cookie", []):
                name, _, value = line.partition(";")[0].partition("=")
                self.cookies[name] = value
            return Answer(reply.status, {name.lower(): value for name, value in reply.getheaders()}, reply.read())

    @property
    def cookie_header(self) -> str:
        return "; ".join(f"{name}={value}" for name, value in self.cookies.items() if value)
