"""An outage is only read with its cluster, and only names its application's path to those who see all znodes."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from zkdash.access.permissions import Grant, Permissions, Role
from zkdash.web.core.reader import Reader
from zkdash.web.core.visibility import VisibleOutages


@pytest.mark.parametrize(
    ("limits", "cause"),
    [({}, "Kafka at /west"), ({"paths": ("/east",)}, "Kafka"), ({"clusters": ("other",)}, None)],
)
async def test_what_a_viewer_gets_of_an_outage(limits, cause):
    named = SimpleNamespace(cause="Kafka at /west")
    outage = Mock(cluster="prod", application_title="Kafka", cause="Kafka", name_application_in_cause=lambda: named)
    dashboard = Mock(outages=SimpleNamespace(get=AsyncMock(return_value=outage)))
    permissions = Permissions(frozenset({Grant("yes", Role.VIEWER, users=("*",), **limits)}))
    clusters = SimpleNamespace(sees=lambda name: name in limits.get("clusters", ["prod"]))

    alerts = SimpleNamespace(reader=Reader(dashboard, permissions))

    seen = await VisibleOutages(dashboard, clusters, events=None, alerts=alerts).get(1)

    assert (seen and seen.cause) == cause
