"""What a prober takes over from an outage that was going on before zkdash was restarted."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.failures import ProvenOutage
from zkdash.ensemble.prober import EnsembleProber


@pytest.mark.parametrize(
    ("configured", "earlier", "outage", "reached", "is_standalone"),
    [
        ("a", "a", ProvenOutage.DOWN, "a", True),
        ("abc", "abc", ProvenOutage.NO_QUORUM, "abc", False),
        pytest.param("abc", "a", ProvenOutage.DOWN, "a", False, id="servers were added"),
        pytest.param("a", "abc", ProvenOutage.NO_QUORUM, "", False, id="other members may be serving"),
        pytest.param("b", "a", ProvenOutage.DOWN, "", False, id="new address"),
    ],
)
async def test_only_servers_that_are_all_configured_stay_down(configured, earlier, outage, reached, is_standalone):
    config = ClusterConfig("c", tuple((host, 2181) for host in configured))
    prober = EnsembleProber([Mock(config=config)], Mock(), Mock(), initial_delay_s=0)
    prober.earlier_servers = {f"{host}:2181" for host in earlier}

    prober.continue_outage(outage)

    assert prober._answered_at_by_server.keys() == {f"{host}:2181" for host in reached}
    assert prober._was_standalone is is_standalone
