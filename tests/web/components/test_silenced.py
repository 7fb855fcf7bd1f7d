"""Pages only call a server silenced if its failure is."""

from __future__ import annotations

import pytest

from zkdash.alerts.silences import Matchers
from zkdash.features.alerts.silence_preview import _describe_subjects
from zkdash.web.components.silenced import describe_silenced
from zkdash.web.core.words import format_rule_name

NAMES = {"zk1:2181": "zk1", "zk2:2181": "zk2"}


@pytest.mark.parametrize(
    ("filters", "brief", "full"),
    [
        ({"subjects": ("zk1:2181",)}, "zk1 silenced", "Alerts about zk1"),
        ({"subjects": ("zk1:2181",), "rules": ("fsync",)}, "1 rule silenced", "Rule “{}” on zk1"),
        ({"subjects": ("zk1:2181",), "severities": ("warning",)}, "Some alerts silenced", "Some alerts"),
        ({"subjects": ("*",), "rules": ("server-down",)}, "1 rule silenced", "Rule “{}”"),
    ],
)
def test_what_a_silence_is_said_to_mute(filters, brief, full):
    matchers = Matchers(**filters)
    silenced = describe_silenced([matchers], NAMES)

    assert (silenced.brief, silenced.full) == (brief, full.format(*map(format_rule_name, matchers.rules)))


@pytest.mark.parametrize(
    ("subjects", "words"), [(("zk1:2181", "!zk2:2181"), "zk1"), (("*",), "all alerts"), (("*", "!zk2:2181"), "alerts")]
)
def test_preview_names_neither_exceptions_nor_a_star(subjects, words):
    assert _describe_subjects(Matchers(subjects=subjects), NAMES) == words
