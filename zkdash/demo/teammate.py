"""What the demo does in its zkdash as a member of the team would: through the API and the forms. All calls block."""

from __future__ import annotations

import contextlib
import json
import urllib.request
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlencode

from zkdash.demo.servers import START_TIMEOUT_S

STATUS_PAGE = "shop:public"
"""The status page of zkdash.conf, as the form of a note names it."""


class Teammate:
    """Uses the zkdash at `url`, which ends with a slash."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))  # $http_proxy is for other machines

    def find_connected_server(self, cluster: str) -> str | None:
        """Return the address of the server to which zkdash is connected, if that's known."""
        return self._request_api(f"clusters/{cluster}").get("server")

    def publish_note(self, cluster: str, text: str) -> bool:
        """Publish a note on the cluster's ongoing loss. Returns False if zkdash hasn't seen one yet."""
        losses = self._request_api(f"incidents?cluster={cluster}&rule=lost&open=1").get("incidents")
        if losses:
            # Clusters on the same servers share the alert, so it may have the name of another one.
            note = {"by": "Ada", "text": text, "destination": f"{cluster} {STATUS_PAGE}"}
            with contextlib.suppress(OSError):
                self._submit_form(f"alerts/incidents/{losses[0]['id']}/note", note)
        return bool(losses)

    def _request_api(self, path: str) -> dict[str, Any]:
        """Return the JSON response of zkdash's API, or {} if the request fails."""
        url = f"{self._url}api/v1/{path}"
        with contextlib.suppress(OSError), self._opener.open(url, timeout=5) as answer:
            return dict(json.load(answer))
        return {}

    def _submit_form(self, path: str, fields: Mapping[str, str]) -> None:
        """Send a form. Raises OSError."""
        headers = {"Origin": self._url.rstrip("/")}
        request = urllib.request.Request(self._url + path, urlencode(fields).encode(), headers)  # noqa: S310 - http
        self._opener.open(request, timeout=START_TIMEOUT_S).close()
