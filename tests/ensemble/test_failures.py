"""The sentence about a lost quorum."""

from __future__ import annotations

import pytest

from zkdash.ensemble.failures import explain_lost_quorum
from zkdash.ensemble.samples import Server
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict


@pytest.mark.parametrize("name", ["zk1:2181", "zk1:2181 (10.0.0.1)"])
def test_only_server_is_not_named_even_if_its_name_has_a_space(name: str) -> None:
    verdict = Verdict(Health.NO_QUORUM, "", servers=1, down=(name,))
    status = EnsembleStatus("c", (Server(name, "10.0.0.1", 2181),), verdict=verdict)

    assert "".join(explain_lost_quorum(status)) == "The server is refusing connections."
