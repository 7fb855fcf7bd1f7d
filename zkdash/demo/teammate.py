"""What the demo does in its zkdash as a member of the team would: through the API and the forms. All calls block."""

from __future__ import annotations

import contextlib
import json
import re
import urllib.request
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlencode

from zkdash.demo import wait_until
from zkdash.demo.servers import START_TIMEOUT_S

TEAM_VIEW = {
    "kind": "team",
    "name": "Shop team (sample data)",
    "clusters": "orders,payments,inventory,shipping",
    "znodes": "yes",
    "paths": "/",
    "lasts": "30d",
}
"""The fields of the Share form."""
SAMPLE_NOTE = {"by": "Demo", "text": "Sample history: the demo made this up, and the servers' states during it."}


class Teammate:
    """Uses the zkdash at `url`, which ends with a slash."""

    def __init__(self, url: str) -> None:
        self._url = url

    def are_all_clusters_connected(self) -> bool:
        clusters = self._request_api("clusters").get("clusters", [])
        return bool(clusters) and all(cluster["state"] == "CONNECTED" for cluster in clusters)

    def find_connected_server(self, cluster: str) -> str | None:
        """Return the address of the server to which zkdash is connected, if that's known."""
        return self._request_api(f"clusters/{cluster}").get("server")

    def share_team_view(self) -> str:
        """Create TEAM_VIEW, and return its link."""
        links: list[str] = re.findall(r'id="link" value="([^"]+)"', self._submit_form("shares", TEAM_VIEW))
        return links[0]

    def mark_sample_outages(self, until: int) -> None:
        """Add a note to each outage that began before a time (UTC ms), which says that it's made up."""

        def find_all() -> list[dict[str, Any]] | None:
            found = self._request_api(f"outages?kind=downtime,planned,disconnect&until={until}")
            return None if found.get("incomplete") else found.get("outages")

        for outage in wait_until(find_all, START_TIMEOUT_S, "zkdash to read the sample history"):
            self._submit_form(f"timeline/outages/{outage['id']}/notes", SAMPLE_NOTE)

    def publish_note(self, cluster: str, text: str) -> bool:
        """Publish a note on the cluster's ongoing loss. Returns False if zkdash hasn't seen one yet."""
        losses = self._request_api(f"incidents?cluster={cluster}&rule=lost&open=1").get("incidents")
        if losses:
            with contextlib.suppress(OSError):
                self._submit_form(f"alerts/incidents/{losses[0]['id']}/note", {"by": "Ada", "text": text})
        return bool(losses)

    def _request_api(self, path: str) -> dict[str, Any]:
        """Return the JSON response of zkdash's API, or {} if the request fails."""
        url = f"{self._url}api/v1/{path}"
        with contextlib.suppress(OSError), urllib.request.urlopen(url, timeout=5) as answer:  # noqa: S310 - http
            return dict(json.load(answer))
        return {}

    def _submit_form(self, path: str, fields: Mapping[str, str]) -> str:
        """Send a form, and return the next page. Raises OSError."""
        headers = {"Origin": self._url.rstrip("/")}
        request = urllib.request.Request(self._url + path, urlencode(fields).encode(), headers)  # noqa: S310 - http
        with urllib.request.urlopen(request, timeout=START_TIMEOUT_S) as response:  # noqa: S310 - http
            return str(response.read().decode())
