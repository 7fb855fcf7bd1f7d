"""Let recorded applications fail on a running site."""

from dataclasses import replace

from tests.support.builders.models import statuses_of
from tests.support.servers.replay import tree
from zkdash.apps.application import ClusterApplications
from zkdash.apps.topics import APPLICATIONS_CHANGED
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.team_paths import to_stored_paths
from zkdash.config.rules import RulesConfig, default_rule_settings

TREE_BY_TYPE = {"kafka": "kafka-broker-down", "solr": "solr-down"}


async def fail_applications(site, name, *subjects, fires=True):
    """Let applications such as "solr /search" have problems and, if their rule `fires`, an alert."""
    statuses = []
    for subject in subjects:
        type_name, root = subject.split()
        (status,) = await statuses_of(tree(TREE_BY_TYPE[type_name]), type_name)
        statuses.append(replace(status, application=replace(status.application, root=root)))
    site.platform.config = replace(site.platform.config, rules=RulesConfig(default_rule_settings(), {}))
    site.platform.apps._get_state(site[name]).applications = ClusterApplications(tuple(statuses), at=1)
    site.bus.publish(APPLICATIONS_CHANGED, name)

    if fires:
        for subject in subjects:
            await fire_about_path(site, name, "app-unavailable", subject)
    await site.settled()


async def fire_about_path(site, name, rule, subject):
    about = {"rule": rule, "subject": subject, "paths": to_stored_paths([subject.split()[1]])}
    observation = Observation(name, now_ms(), EventKind.RULE, Cause.FIRING, severity=Severity.CRITICAL, **about)
    site.platform.events.record(observation)
    await site.settled()
