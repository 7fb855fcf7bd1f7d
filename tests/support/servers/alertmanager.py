"""A real Alertmanager, of Debian's package prometheus-alertmanager, on a free loopback port."""

from __future__ import annotations

import contextlib
import json
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.support.deadlines import patience_s
from tests.support.until import block_until
from zkdash.demo import free_port

CONFIG = """\
global:
  resolve_timeout: 5m
route:
  receiver: nobody
receivers:
  - name: nobody
"""


class RealAlertmanager:
    """A running Alertmanager. `url` is its address."""

    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}"

    def alerts(self) -> dict[str, dict[str, Any]]:
        """Return its firing alerts by alertname."""
        return {one["labels"]["alertname"]: one for one in self._get("/api/v2/alerts")}

    def severities(self, name: str) -> list[str]:
        """Return the severities of the firing alerts with this alertname."""
        labels = [one["labels"] for one in self._get("/api/v2/alerts")]
        return [one["severity"] for one in labels if one["alertname"] == name]

    def list_labels(self) -> list[dict[str, str]]:
        """Return the labels of the firing alerts, sorted by their cluster."""
        return sorted((one["labels"] for one in self._get("/api/v2/alerts")), key=lambda labels: labels["cluster"])

    def is_ready(self) -> bool:
        try:
            with urllib.request.urlopen(f"{self.url}/-/ready", timeout=2) as answer:  # noqa: S310 - http
                return bool(answer.status == 200)
        except OSError:
            return False

    def _get(self, path: str) -> Any:
        with urllib.request.urlopen(f"{self.url}{path}", timeout=patience_s()) as answer:  # noqa: S310 - http
            return json.load(answer)


@contextlib.contextmanager
def running_alertmanager(folder: Path, config: str = CONFIG) -> Iterator[RealAlertmanager]:
    """Run a single Alertmanager without clustering."""
    (folder / "alertmanager.yml").write_text(config)
    alertmanager = RealAlertmanager(port := free_port())
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(
            ["prometheus-alertmanager", f"--config.file={folder}/alertmanager.yml", f"--storage.path={folder}/data",
             f"--web.listen-address=127.0.0.1:{port}", "--cluster.listen-address="],
            stdout=log, stderr=log,
        )  # fmt: skip
    try:
        block_until(alertmanager.is_ready, "the Alertmanager to be ready")
        yield alertmanager
    finally:
        process.kill()
        process.wait()
