"""An outage is only read with its cluster and a path of it, and only names its application's root to who sees that."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from zkdash.access.permissions import Grant, Permissions, Role
from zkdash.common.team_paths import to_stored_paths
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.web.core.reader import Reader
from zkdash.web.core.visibility import VisibleOutages


@pytest.mark.parametrize(
    ("limits", "cause"),
    [
        ({}, "Kafka at /west"),
        ({"paths": ("/west",)}, "Kafka at /west"),
        ({"paths": ("/west/brokers",)}, "Kafka"),
        ({"paths": ("/east",)}, None),
        ({"clusters": ("other",)}, None),
    ],
)
async def test_what_a_viewer_gets_of_an_outage(limits, cause):
    about = {"rule": "app-unavailable", "subject": "kafka /west", "paths": to_stored_paths(["/west/brokers/ids"])}
    outage = Outage(id=1, cluster="prod", event_id=1, impact=Impact.APP_UNAVAILABLE, started_at=0, **about)
    dashboard = Mock(outages=SimpleNamespace(get=AsyncMock(return_value=outage)))
    permissions = Permissions(frozenset({Grant("yes", Role.VIEWER, users=("*",), **limits)}))
    clusters = SimpleNamespace(sees=lambda name: name in limits.get("clusters", ["prod"]))

    alerts = SimpleNamespace(reader=Reader(dashboard, permissions))

    seen = await VisibleOutages(dashboard, clusters, events=None, alerts=alerts).get(1)

    assert (seen and seen.cause.removesuffix(" is partly or fully unavailable.")) == cause
