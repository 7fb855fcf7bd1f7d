from dataclasses import replace

import pytest

from tests.support.builders.incidents import incident
from zkdash.alerts.silences import Matchers
from zkdash.alerts.team_silences import is_for_other_teams
from zkdash.common.events import Severity

OWN_ALERT = replace(incident(1, 0, Severity.CRITICAL), rule="app-unavailable", subject="kafka #3fa9")


@pytest.mark.parametrize(
    ("matchers", "is_hidden"),
    [
        (Matchers(), False),
        (Matchers(rules=("app-unavailable",)), False),
        (Matchers(subjects=("zk1",)), False),
        (Matchers(subjects=("zk1:2181", "solr /solr")), False),
        (Matchers(subjects=("!solr /solr",)), False),
        (Matchers(subjects=("*",), rules=("znode",)), False),
        (Matchers(subjects=("kafka /kafka",)), False),
        (Matchers(subjects=("kafka #3fa9",)), False),
        (Matchers(subjects=("kafka #0000",)), True),
        (Matchers(subjects=("solr",)), True),
        (Matchers(subjects=("solr*",)), True),
        (Matchers(subjects=("providers /services/search",)), True),
        (Matchers(subjects=("providers",), rules=("znode",)), True),
    ],
)
def test_team_knows_of_every_silence_that_may_mute_zookeeper_or_its_own_alerts(matchers, is_hidden):
    assert is_for_other_teams(matchers, ("/kafka",), [OWN_ALERT]) is is_hidden
    assert not is_for_other_teams(matchers, None, [])
