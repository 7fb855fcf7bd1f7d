"""The Helm chart, rendered."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import yaml

from tests.support.servers.programs import program

ROOT = Path(__file__).parents[3]


def template(**values: object) -> subprocess.CompletedProcess[str]:
    """Render the chart with these values. Skips the test if Helm isn't installed."""
    command = [program("helm"), "template", "dash", ROOT / "etc/helm", "--namespace=prod", "--values=-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)


def objects(**values: object) -> dict[str, Any]:
    """Return the objects in the rendered chart by kind."""
    done = template(**values)
    assert done.returncode == 0, done.stderr
    return {one["kind"]: one for one in yaml.safe_load_all(done.stdout) if one}
